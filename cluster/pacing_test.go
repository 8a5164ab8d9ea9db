package cluster

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pacer
		p.follow([]raft.ServerID{"f1"}, 200)
		entry := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 4, Entries: []*raft.Log{{}}, LeaderCommitIndex: 5}
		empty := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 5, LeaderCommitIndex: 5}
		pauses := func(what string, want time.Duration, f func()) {
			t.Helper()
			began := time.Now()
			if f(); time.Since(began) != want {
				t.Errorf("%s: paused for %v, want %v", what, time.Since(began), want)
			}
		}
		pauses("heartbeat", time.Second, func() { p.afterHeartbeat(nil, "f1", true) })
		pauses("failed heartbeat", 0, func() { p.afterHeartbeat(nil, "f1", false) })
		pauses("coordinator", 0, func() { p.afterHeartbeat(nil, "c2", true); p.afterEntries(nil, "c2", entry, true, false) })
		pauses("refused", 0, func() { p.afterEntries(nil, "f1", entry, false, false) })
		pauses("full", 0, func() { p.afterEntries(nil, "f1", entry, true, true) })
		pauses("entries", 250*time.Millisecond, func() { p.afterEntries(nil, "f1", entry, true, false) })

		if !p.redundant("f1", empty) || p.redundant("f1", entry) || p.redundant("f1", &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 5, LeaderCommitIndex: 5}) {
			t.Error("only an empty request without news is redundant")
		}
		time.Sleep(2 * time.Second)
		if p.redundant("f1", empty) {
			t.Error("a learner that has lost its log would not be noticed")
		}

		time.AfterFunc(time.Millisecond, func() { p.hurry("f1", 6) })
		pauses("a reader begins to wait", time.Millisecond, func() { p.afterEntries(nil, "f1", entry, true, false) })
		pauses("a reader waits", 0, func() { p.afterEntries(nil, "f1", entry, true, false) })
	})
}

func TestPacedLearnersReadTheirWrites(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(c *Config) { c.hooks.pacedAs = maxPaced }
	r.grow(1, 2)
	r.eventually("pacing has begun", func() bool {
		return r.nodes["c1"].pacer.learners.Load() > 0 && r.nodes["f2"].engine.Load().raft.ReloadableConfig().HeartbeatTimeout > pacedTimeout
	})
	for i := range 50 {
		name := fmt.Sprint("user.paced", i)
		write(t, r.nodes["f1"], activate(name))
		for _, id := range []string{"f1", "f2"} {
			if value, err := barrierRead(testContext(t), r.nodes[id], activate(name).Name); value == "" || err != nil {
				t.Fatalf("%s does not have %s: %v", id, name, err)
			}
		}
	}
	r.equalDigests()
}
