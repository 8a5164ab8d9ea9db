package cluster

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
)

func TestFindings(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(cfg *Config) {
		stableLeader(cfg)
		cfg.Findings = func() []admin.Finding {
			return []admin.Finding{{Level: admin.LevelNotice, Kind: "test", Detail: "hello from " + cfg.NodeID}}
		}
	}
	r.grow(3, 1)
	n := r.nodes["c1"]
	c := adminClient(t, n)
	// want looks for findings by "kind subject", each with a command.
	want := func(kinds ...string) {
		t.Helper()
		found, err := admin.ListFindings.Do(testContext(t), c)
		if err != nil {
			t.Fatal(err)
		}
		have := map[string]bool{}
		for _, f := range found {
			if f.Level == admin.LevelProblem && f.Next == "" {
				t.Errorf("no way on: %+v", f)
			}
			if f.Kind != "test" {
				have[strings.TrimSpace(f.Kind+" "+f.Subject)] = true
			}
		}
		for _, k := range kinds {
			if !have[k] {
				t.Errorf("%s is missing in %+v", k, found)
			}
		}
		if len(have) != len(kinds) {
			t.Errorf("found %v, want %v", have, kinds)
		}
	}
	r.eventually("nobody lags", func() bool {
		for _, m := range n.Status(testContext(t)).Nodes {
			if !m.Synced || m.Error != "" {
				return false
			}
		}
		return true
	})
	want()
	found, err := admin.ListFindings.Do(testContext(t), c)
	if err != nil || len(found) != 4 || found[3].Detail != "on f1: hello from f1" {
		t.Errorf("what the nodes say themselves: %+v %v", found, err)
	}

	write(t, n, act("user.k", "b1!p", "s1"), act("user.u", "b1!p", "s1"), act("user.c", "b1!p", "s1"), act("user.m", "b1!p", "s1"))
	write(t, n, act("user.k", "b2!q", "s2"))
	write(t, n, mbox.Write{Kind: mbox.EndSession, Name: "user.u", By: mbox.Session{ID: "s1", Identity: "b1"}})
	write(t, n, mbox.Write{Kind: mbox.Delete, Name: "user.c", By: by("b1", "s4")}, mbox.Write{Kind: mbox.EndSession, By: mbox.Session{ID: "s4"}})
	write(t, n, mbox.Write{Kind: mbox.Deactivate, Name: "user.m", Location: "b1!p", By: by("b1", "s5")})
	w := mbox.Write{Kind: mbox.Delete, Name: "user.m", By: by("b1", "s6")}
	w.By.Flags = mbox.Sync
	write(t, n, w)
	want("conflict user.k", "unconfirmed user.u", "cut-rename user.c", "transfer user.m")

	r.kill("c3")
	r.waitLeader()
	r.eventually("c3 is missed", func() bool {
		s := n.Status(testContext(t))
		return s.VotersUp == 2 && s.Leader != "" && s.Leader != "c3"
	})
	want("conflict user.k", "unconfirmed user.u", "cut-rename user.c", "transfer user.m", "node c3", "quorum", "agent")
}

// A coordinator asks the processes of all nodes; a frontend hears only itself.
func TestAskAll(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	echo := service.Method[int, string]{Name: "echo"}
	r.configure = func(cfg *Config) {
		cfg.Register = serving(echo.Handle(func(_ context.Context, _ identity.Member, n int) (string, error) {
			return cfg.NodeID + strconv.Itoa(n), nil
		}))
	}
	r.grow(1, 1)
	ask := func(node, method string) string {
		ctx, cancel := context.WithTimeout(testContext(t), 10*time.Second)
		defer cancel()
		var said []string
		for _, a := range (service.Method[int, string]{Name: method}).AskAll(ctx, r.nodes[node].host, 7) {
			said = append(said, a.Node.ID, a.Out)
			if a.Err != nil {
				said = append(said, a.Err.Error())
			}
		}
		return strings.Join(said, " ")
	}
	if got := ask("c1", "echo"); got != "c1 c17 f1 f17" {
		t.Error(got)
	}
	if got := ask("f1", "echo"); got != "f1 f17" {
		t.Error(got)
	}
	if got := ask("c1", "nothing"); !strings.Contains(got, "f1  node f1 does not support the request") {
		t.Error(got)
	}
}
