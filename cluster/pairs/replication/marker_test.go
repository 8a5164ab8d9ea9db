package replication

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/cluster/backends"
	"murder/cluster/pairs/relay"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// mail is an entry of the model's sync log. Like a mailbox that Cyrus promotes to its user, it is sent after the subscriptions.
const mail = "mail"

// cyrusModel is be1, be2, a sync_client and a relay. sync_client takes one step after each read of the replica.
type cyrusModel struct {
	mu           sync.Mutex
	subs         map[mbox.Server]map[string]bool
	log, running []string
	passed       map[string]int
	writes       int
	delivered    bool

	synchronous, stopped, refusesMail bool
}

func (m *cyrusModel) replicate(name string) {
	if m.subs["be1"][name] {
		m.subs["be2"][name] = true
		m.passed[name]++
		return
	}
	delete(m.subs["be2"], name)
	m.passed[relay.MarkerRemoval+name]++
}

// step finishes the current log file and begins the next, or repeats a file that fails.
func (m *cyrusModel) step() {
	hasMail := slices.Contains(m.running, mail)
	if !hasMail || !m.refusesMail {
		m.delivered = m.delivered || hasMail
		m.running, m.log = m.log, nil
	}
	for _, name := range m.running {
		m.replicate(name)
	}
}

func (m *cyrusModel) respond(server mbox.Server, words []string) (untagged string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case words[0] == "SYNCAPPLY" && strings.HasSuffix(words[1], "SUB"):
		name := strings.Trim(words[len(words)-1], `")`)
		delete(m.subs[server], name)
		if words[1] == "SUB" {
			m.subs[server][name] = true
		}
		m.log = append(m.log, name)
		m.writes++
		if m.synchronous {
			m.replicate(name)
		}
	case words[0] == "SYNCGET" && words[1] == "META":
		untagged = "* LSUB (" + strings.Join(slices.Collect(maps.Keys(m.subs[server])), " ") + ")\r\n"
		if server == "be2" && !m.stopped && len(m.log) > 0 && m.log[len(m.log)-1] != mail {
			m.step()
		}
	}
	return untagged
}

func (m *cyrusModel) with(do func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	do()
}

func (m *cyrusModel) dial(t *testing.T, server mbox.Server) *cyrusadmin.Client {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	wantSuccess(t, err)
	defer ln.Close()
	go func() {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "* OK [CAPABILITY IMAP4rev1 SASL-IR AUTH=PLAIN] server ready\r\n")
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			words := strings.Fields(lines.Text())
			fmt.Fprintf(conn, "%s%s OK [CAPABILITY IMAP4rev1] done\r\n", m.respond(server, words[1:]), words[0])
		}
	}()

	s := backend.Settings{Host: "127.0.0.1", TLS: backend.NoTLS, Authname: "mover", Password: "secret",
		Ports: map[backend.Service]int{backend.IMAP: ln.Addr().(*net.TCPAddr).Port}}
	c, err := cyrusadmin.Dialer{Authname: "mover", Settings: func(mbox.Server) (backend.Settings, error) { return s, nil }}.Dial(t.Context(), server)
	wantSuccess(t, err)
	return c
}

// start returns the leader's Pair after its first round.
func (m *cyrusModel) start(t *testing.T) *Pair {
	m.subs, m.passed = map[mbox.Server]map[string]bool{"be1": {}, "be2": {}}, map[string]int{}
	h := newMonitor(t).host
	node := fsm.Node{ID: "c1", Role: fsm.RoleCoordinator, State: fsm.NodeActive, MinCluster: 1, MaxCluster: fsm.Version6,
		Address: "c1:1", Services: map[string]string{"csync": "c1:2005"}}
	wantSuccess(t, h.Propose(t.Context(), fsm.RegisterNode{Node: node}))
	observe := func(context.Context, identity.Member, struct{}) (o relay.Observation, _ error) {
		m.with(func() { o.Passed = maps.Clone(m.passed) })
		return o, nil
	}
	h.Register(service.Service{Name: "relay", Calls: []service.Call{service.Method[struct{}, relay.Observation]{Name: "replication-observe"}.Handle(observe)}})

	p := &Pair{Host: h, Admin: new(backends.Registry).Admin(backends.ReachInService), Backend: "be1", Replica: "be2", repeats: true,
		clients: map[mbox.Server]*cyrusadmin.Client{"be1": m.dial(t, "be1"), "be2": m.dial(t, "be2")}}
	t.Cleanup(p.Close)
	_, err := p.Sync(t.Context())
	wantSuccess(t, err)
	return p
}

func TestMarkersFollowEarlierMail(t *testing.T) {
	for name, c := range map[string]struct {
		model  *cyrusModel
		writes int
	}{
		"rolling":     {&cyrusModel{}, 2},
		"synchronous": {&cyrusModel{synchronous: true}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			m, p := c.model, c.model.start(t)
			for range 2 {
				m.with(func() { m.log, m.delivered, m.writes = append(m.log, mail), false, 0 })
				_, err := p.Sync(t.Context())
				wantSuccess(t, err)
				route := p.Route(t.Context())
				m.with(func() {
					if !m.delivered || m.writes != c.writes || route != RouteRelay {
						t.Errorf("delivered: %v, after %d writes, by the route %q", m.delivered, m.writes, route)
					}
				})
			}

			p.Close()
			m.with(func() {
				if left := slices.Collect(maps.Keys(m.subs["be1"])); len(left) != 1 || relay.Counter("be1", left...) == 0 {
					t.Errorf("want only the restore counter, got %v", left)
				}
			})
		})
	}
}

func TestMarkersNeverOvertakeMail(t *testing.T) {
	for name, fault := range map[string]func(*cyrusModel){
		"no sync_client":         func(m *cyrusModel) { m.stopped = true },
		"only imapd replicates":  func(m *cyrusModel) { m.stopped, m.synchronous = true, true },
		"a log file is repeated": func(m *cyrusModel) { m.refusesMail = true },
		"and the spare is lost":  func(m *cyrusModel) { m.refusesMail, m.synchronous, m.subs["be2"] = true, true, map[string]bool{} },
	} {
		m := new(cyrusModel)
		p := m.start(t)
		m.with(func() {
			fault(m)
			m.log = append(m.log, mail)
		})
		if _, err := p.SyncWithin(t.Context(), 150*time.Millisecond); !errors.Is(err, ErrBehind) {
			t.Errorf("%s: got %v, want ErrBehind", name, err)
		}
	}
}

func TestOnlyAbandonedMarkersAreSwept(t *testing.T) {
	m := new(cyrusModel)
	p := m.start(t)
	old, recent := newMarker(time.Now().Add(-2*abandonedAfter)), newMarker(time.Now())
	m.with(func() { m.subs["be1"] = map[string]bool{old: true, recent: true} })

	wantSuccess(t, p.sweep(t.Context()))
	if left, err := p.markers(t.Context(), "be1"); err != nil || !slices.Equal(left, []string{recent}) {
		t.Errorf("left: %v, %v", left, err)
	}
}
