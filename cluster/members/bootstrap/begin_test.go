package bootstrap

import (
	"context"
	"crypto/tls"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
)

var peers = []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}

// Who begins a cluster, and what the others say that they wait for.
func TestMayBegin(t *testing.T) {
	expecting := func(id string, peers ...string) reply { return reply{Node: id, Peers: peers} }
	for _, c := range []struct {
		name    string
		node    string
		replies []reply
		silent  []string
		begins  bool
		why     string
	}{
		{"all agree", "c1", []reply{expecting("c2", peers...), expecting("c3", peers...)}, nil, true, "creating"},
		{"in another order", "c1", []reply{expecting("c2", peers[2], peers[0], peers[1]), expecting("c3", peers...)}, nil, true, "creating"},
		{"not the smallest", "c2", []reply{expecting("c1", peers...), expecting("c3", peers...)}, nil, false, "waiting for node c1"},
		{"one is silent", "c1", []reply{expecting("c2", peers...)}, []string{peers[2]}, false, "waiting for " + peers[2]},
		{"one is a member", "c1", []reply{expecting("c2", peers...), {Node: "c3", Member: true, Peers: peers}}, nil, false, "node c3 already has a cluster, but no leader"},
		{"a member does not name it", "c1", []reply{{Node: "c3", Member: true, Peers: peers[1:]}}, nil, false, "bootstrap_peers (" + strings.Join(peers[1:], ", ") + ") do not list this coordinator, " + peers[0]},
		{"a frontend need not be named", "f1", []reply{{Node: "c3", Member: true, Peers: peers}}, nil, false, "no leader"},
		{"a member cannot", "c1", []reply{{Node: "c3", Member: true, Peers: peers, Why: "it was removed"}}, nil, false, "cannot admit this node: it was removed"},
		{"another set", "c1", []reply{expecting("c2", peers[:2]...), expecting("c3", peers...)}, nil, false, "give both the same"},
		{"one id twice", "c1", []reply{expecting("c1", peers...), expecting("c3", peers...)}, nil, false, "two coordinators have the id c1"},
		{"a frontend", "f1", []reply{expecting("c1", peers...), expecting("c2", peers...), expecting("c3", peers...)}, nil, false, "waiting for the coordinators"},
	} {
		n := &Node{Config: Config{Expect: 3, Peers: peers}, ID: c.node, Role: identity.Frontend, Port: &transport.Port{Advertise: "127.0.0.1:9"},
			Init: func(context.Context) error { return nil }}
		if i := slices.Index([]string{"c1", "c2", "c3"}, c.node); i >= 0 {
			n.Role, n.Port.Advertise = identity.Coordinator, peers[i]
		}
		act, why := n.mayBegin(c.replies, c.silent)
		if (act != nil) != c.begins || !strings.Contains(why, c.why) {
			t.Errorf("%s: begins %v: %s", c.name, act != nil, why)
		}
	}
}

// A member gives a token to who may have one, and to no coordinator that nobody expects.
func TestTokens(t *testing.T) {
	open := func(id string, c Config) *Node {
		p, err := transport.Listen("127.0.0.1:0", "", slog.New(slog.DiscardHandler), nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Close)
		return &Node{Config: c, ID: id, Role: identity.Coordinator, Port: p, Log: slog.New(slog.DiscardHandler), Member: func() bool { return false }}
	}
	conf := Config{Expect: 3, Peers: peers, Secret: []byte("sixteen octets and more")}
	member := open("c1", conf)
	member.Member = func() bool { return true }
	member.Token = func(_ context.Context, r identity.Role) (string, error) { return "for a " + string(r), nil }
	boot, err := ServerConfig(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	member.Port.Boot = boot
	member.Port.Accept = func(ctx context.Context, conn *tls.Conn, _ identity.Member, _ error) { member.Serve(ctx, conn) }
	member.Port.Start()

	n := open("c9", conf)
	for _, c := range []struct {
		role identity.Role
		at   string
		want string
	}{
		{identity.Coordinator, peers[1], "for a coordinator"},
		{identity.Coordinator, "127.0.0.1:9", ""},
		{identity.Frontend, "127.0.0.1:9", "for a frontend"},
	} {
		n.Role, n.Port.Advertise = c.role, c.at
		if r, err := n.askOne(t.Context(), member.Port.Advertise, ""); err != nil || !r.Member || r.Token != c.want {
			t.Errorf("%s at %s: got %+v, %v", c.role, c.at, r, err)
		}
	}
	n.Secret = []byte("some other secret of theirs")
	if r, err := n.askOne(t.Context(), member.Port.Advertise, ""); err == nil || r.Member || !strings.Contains(err.Error(), "same bootstrap secret?") {
		t.Errorf("got %+v, %v", r, err)
	}
}

// A frontend that joins before the last coordinator reminds it of the cluster. That is no loss of data.
func TestReminderIsAnErrorOnlyWithoutAnyMember(t *testing.T) {
	empty := func(id string) reply { return reply{Node: id, Peers: peers} }
	member := reply{Node: "c2", Member: true, Peers: peers}
	type round struct {
		replies []reply
		silent  []string
	}
	none, formed, partial := round{replies: []reply{empty("c2"), empty("c3")}}, round{replies: []reply{member, empty("c3")}}, round{[]reply{empty("c3")}, peers[1:2]}
	for name, c := range map[string]struct {
		rounds []round
		errors int
	}{
		"the cluster is forming":             {[]round{formed, formed, formed}, 0},
		"a reply is older than the cluster":  {[]round{none, formed}, 0},
		"the one with data does not respond": {[]round{partial, partial, partial}, 0},
		"all have lost their data":           {[]round{none, none, none}, 1},
	} {
		var log strings.Builder
		n := &Node{Config: Config{Expect: 3, Peers: peers}, ID: "c1", Role: identity.Coordinator, Port: &transport.Port{Advertise: peers[0]},
			Log: slog.New(slog.NewTextHandler(&log, nil)), Init: func(context.Context) error { return nil }}
		n.hear(question{Node: "f1", Cluster: "abc"})
		for i, r := range c.rounds {
			act, why := n.mayBegin(r.replies, r.silent)
			if act != nil || strings.Contains(why, "mount their volumes") != (c.errors > 0 && i > 0) {
				t.Errorf("%s, round %d: begins %v: %s", name, i, act != nil, why)
			}
		}
		if got := strings.Count(log.String(), "level=ERROR"); got != c.errors {
			t.Errorf("%s: %d errors, want %d:\n%s", name, got, c.errors, &log)
		}
	}
}
