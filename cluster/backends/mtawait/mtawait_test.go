package mtawait

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
)

const settle = 15 * time.Minute

func TestDecide(t *testing.T) {
	idle := frontend{"f1", true, usage{Known: settle}}
	restarted := frontend{"f2", true, usage{Known: settle - time.Second}}
	queried := frontend{"f3", true, usage{Known: time.Hour, LookedUp: true}}
	for _, c := range []struct {
		frontends []frontend
		want      Wait
	}{
		{nil, Wait{}},
		{[]frontend{idle}, Wait{}},
		{[]frontend{idle, restarted}, Wait{settle, "f2 has just started"}},
		{[]frontend{idle, restarted, queried}, Wait{settle, "f3 was queried"}},
		{[]frontend{idle, {id: "f4"}}, Wait{settle, "f4 is unreachable"}},
	} {
		if got := decide(settle, c.frontends); got.For != c.want.For || !strings.Contains(got.Reason, c.want.Reason) {
			t.Errorf("%+v: got %+v, want %+v", c.frontends, got, c.want)
		}
	}
}

func TestNeeded(t *testing.T) {
	m := fsm.New()
	node := fsm.RegisterNode{Node: fsm.Node{ID: "f1", Role: fsm.RoleFrontend, Address: "f1:1", MinCluster: 1, MaxCluster: fsm.Version5}}
	if _, err := m.Apply(1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: node}})); err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		settle   time.Duration
		explicit bool
		lookup   time.Time
		want     time.Duration
	}{
		"no lookup":       {settle, false, time.Time{}, 0},
		"an old lookup":   {settle, false, time.Now().Add(-25 * time.Hour), 0},
		"a recent lookup": {settle, false, time.Now().Add(-23 * time.Hour), settle},
		"configured":      {settle, true, time.Time{}, settle},
		"configured off":  {0, true, time.Now(), 0},
	} {
		s := Register(&service.Host{ID: "f1", Role: identity.Coordinator, State: m.View}, Config{
			Settle:  func() (time.Duration, bool) { return c.settle, c.explicit },
			DataDir: t.TempDir(),
		})
		s.lookups.note(c.lookup)
		if got := s.Needed(t.Context()); got.For != c.want {
			t.Errorf("%s: got %+v, want %v", name, got, c.want)
		}
	}
}

func TestHistorySurvivesARestart(t *testing.T) {
	dir := t.TempDir()
	start := func() *lookups { return openLookups(dir, slog.Default()) }
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	start()
	write("identity.json", "{}")
	if h := start().read(); h != (history{}) {
		t.Errorf("without a lookup: %+v", h)
	}

	now := time.Now()
	start().note(now)
	if h := start().read(); !h.LastLookup.Equal(now) {
		t.Errorf("after a lookup: %+v", h)
	}

	write(lookupsFile, "corrupt")
	if since := start().read().Since; since.Before(now) || !start().read().Since.Equal(since) {
		t.Errorf("after the loss of the file, the history begins at %v", since)
	}
}
