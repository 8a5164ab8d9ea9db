package lead

import (
	"log/slog"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/replica"
)

// startTerm lets a node lead that is a cluster by itself.
func startTerm(t *testing.T) *Term {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = "c1", hclog.NewNullLogger()
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = 50*time.Millisecond, 50*time.Millisecond, 50*time.Millisecond
	store, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	addr, trans := raft.NewInmemTransport("")
	servers := raft.Configuration{Servers: []raft.Server{{ID: c.LocalID, Address: addr}}}
	if err := raft.BootstrapCluster(c, store, store, snapshots, trans, servers); err != nil {
		t.Fatal(err)
	}
	dst := replica.New(log, func(code int, reason string) { t.Errorf("exit %d: %s", code, reason) })
	r, err := raft.NewRaft(c, dst, store, store, snapshots, trans)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Shutdown().Error() })
	<-r.LeaderCh()
	term, err := Begin(t.Context(), Host{ID: "c1", Raft: r, Copy: dst, Notifier: new(commit.Notifier), Log: log, Now: time.Now, Observe: func(int, time.Duration) {}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(term.End)
	return term
}

// A term begins with an entry of its own, and its lease clock with what was led before.
func TestTermBegins(t *testing.T) {
	t.Parallel()
	l := startTerm(t)
	if i := l.Copy.View().Index(); i == 0 {
		t.Error("there is no entry of the term")
	}
	before := l.LeaseClock()
	l.Longer = func() time.Duration { return time.Hour }
	if after := l.LeaseClock(); after < before+uint64(time.Hour.Milliseconds()) {
		t.Errorf("the clock went from %d to %d in an hour", before, after)
	}
}
