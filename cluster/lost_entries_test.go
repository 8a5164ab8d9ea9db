package cluster

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/storage"
)

// A voter that comes back with an older data directory is refused, and so it is when it is started again; taken in
// anew it is welcome. The end of the log of a voter that is only behind means nothing.
func TestVoterSetBack(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	exits := make(chan string, 8)
	r.configure = func(c *Config) {
		stableLeader(c) // only the leader remembers what was acknowledged
		id := c.NodeID
		c.hooks.exit = func(code int, reason string) { exits <- fmt.Sprint(id, " ", code, " ", reason) }
	}
	r.grow(3, 0)
	l := r.waitLeader()
	id := r.followers(l.cfg.NodeID)[0].cfg.NodeID
	write(t, l, activate("user.before"))
	r.kill(id)
	dir, old := r.cfgs[id].DataDir, t.TempDir()
	if err := os.CopyFS(old, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	for i := range 10 { // it misses these, which is no sin
		write(t, l, activate(fmt.Sprint("user.missed", i)))
	}
	n := r.open(r.cfgs[id])
	write(t, l, activate("user.acknowledged"))
	r.eventually("it has followed", func() bool {
		return l.acks.Floor(id, 0) >= l.engine.Load().raft.CommitIndex()-1 && n.State().Index() >= l.State().Index()
	})
	if len(exits) > 0 {
		t.Fatalf("ended: %s", <-exits)
	}

	r.kill(id)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(dir, os.DirFS(old)); err != nil {
		t.Fatal(err)
	}
	r.open(r.cfgs[id])
	select {
	case e := <-exits:
		for _, want := range []string{id + " 76 ", "it had acknowledged entry", "murderctl node remove " + id + " --yes", "murderctl cluster join TOKEN"} {
			if !strings.Contains(e, want) {
				t.Errorf("%q is not in: %s", want, e)
			}
		}
	case <-time.After(20 * time.Second):
		t.Fatal("it votes again")
	}
	if s := l.Status(testContext(t)); !strings.Contains(s.Problem, id) || !strings.Contains(s.Problem, "it had acknowledged entry") {
		t.Errorf("problem: %s", s.Problem)
	}
	r.kill(id)
	var damaged *storage.DamagedError
	if again, err := Open(r.cfgs[id]); !errors.As(err, &damaged) {
		if again != nil {
			again.kill()
		}
		t.Fatalf("started again: %v", err)
	}
	if err := l.Remove(testContext(t), id); err != nil {
		t.Fatal(err)
	}
	r.eventually("the problem is gone", func() bool { return l.Status(testContext(t)).Problem == "" })

	// What it answers when it has been taken out binds nobody who joins by its name.
	term := l.engine.Load().raft.CurrentTerm()
	late := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: 1, Entries: []*raft.Log{{Index: 99, Term: term}}}
	l.acks.Answered(raft.Server{ID: raft.ServerID(id)}, 0, late, &raft.AppendEntriesResponse{Term: term, LastLog: 98, Success: true})
	if floor := l.acks.Floor(id, term); floor != 0 {
		t.Errorf("a late answer counts: %d", floor)
	}
}
