package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/test/kit/safety"
)

// replyDropper delivers a leader's requests, and drops the reply to the first entries that a node accepts.
type replyDropper struct {
	raftTransport
	armed atomic.Bool
}

func (d *replyDropper) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := d.raftTransport.AppendEntries(id, addr, req, resp)
	if err == nil && resp.Success && len(req.Entries) > 0 && d.armed.Swap(false) {
		return errNoAnswer
	}
	return err
}

// startWithDropper starts a single voter whose replies can be dropped. The rig's own transport cannot drop exactly one.
func startWithDropper(t *testing.T) (*rig, *replyDropper) {
	r := newRig(t)
	r.configure = func(c *Config) { c.TrailingLogs, c.Voters = 4, 1 }
	r.grow(1, 0)
	r.kill("c1")
	cfg, dropper := r.cfgs["c1"], new(replyDropper)
	cfg.hooks.transport = func(t raftTransport) raftTransport { dropper.raftTransport = t; return dropper }
	n, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.kill)
	r.nodes["c1"] = n
	r.waitLeader()
	return r, dropper
}

// One lost reply to the first entries after a snapshot neither stalls a node nor moves its map backwards.
func TestLostReplyAfterSnapshot(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name      string
		role      identity.Role
		installed bool // the snapshot is the leader's, not the node's own
	}{
		{"frontend after its start", identity.Frontend, false},
		{"frontend after an installed snapshot", identity.Frontend, true},
		{"coordinator after an installed snapshot", identity.Coordinator, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			r, dropper := startWithDropper(t)
			leader, total := r.nodes["c1"], 0
			create := func() {
				for range 10 {
					total++
					write(t, leader, activate(fmt.Sprint("user.u", total)))
				}
			}
			n := r.open(r.config("n", tc.role))
			if err := n.Join(testContext(t), r.token(tc.role)); err != nil {
				t.Fatal(err)
			}
			create()
			r.eventually("it follows", func() bool { return n.View().Len() == total })
			if err := n.Shutdown(testContext(t)); err != nil {
				t.Fatal(err)
			}
			if tc.installed {
				create()
				if err := leader.engine.Load().feed.keep(); err != nil {
					t.Fatal(err)
				}
			}
			create()
			dropper.armed.Store(true)
			n = r.open(r.cfgs["n"])
			r.eventually("a reply is lost", func() bool { return !dropper.armed.Load() })
			create()
			seen := 0
			r.eventually("it catches up", func() bool {
				now := n.View().Len()
				if now < seen {
					t.Fatalf(safety.Violation+"the map went back from %d to %d mailboxes", seen, now)
				}
				seen = now
				return now == total
			})
			r.equalDigests()
		})
	}
}

// A snapshot that is older than the local map is acknowledged and not installed.
func TestOldSnapshotIsNotInstalled(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	leader, f := r.nodes["c1"], r.nodes["f1"]
	e := leader.engine.Load()
	future := e.raft.Snapshot()
	if err := future.Error(); err != nil {
		t.Fatal(err)
	}
	meta, file, err := future.Open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	write(t, f, activate("user.newer"))
	req := raft.InstallSnapshotRequest{
		RPCHeader: headerOf(e.trans, "c1", leader.Address()), SnapshotVersion: meta.Version, Term: e.raft.CurrentTerm(),
		LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	}
	var resp raft.InstallSnapshotResponse
	if err := e.trans.InstallSnapshot("f1", raft.ServerAddress(f.Address()), &req, &resp, file); err != nil || !resp.Success {
		t.Fatalf("%+v, %v", resp, err)
	}
	mustHave(t, f, "user.newer")
}

// A node that serves mail and crashes during a coordinator outage restarts with a recent map, also in a young cluster.
func TestRecentMapAfterCrash(t *testing.T) {
	t.Parallel()
	for _, role := range []identity.Role{identity.Frontend, identity.Agent, identity.Both} {
		t.Run(string(role), func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.configure = func(c *Config) { c.SnapshotInterval = 20 * time.Millisecond }
			r.grow(1, 0)
			n := r.open(r.config("n", role))
			if err := n.Join(testContext(t), r.token(role.Member())); err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{"user.first", "user.second"} {
				r.writeAsBackend(n, name)
				index := n.State().Index()
				r.eventually("the map is written", func() bool { return n.engine.Load().stores.SnapshotIndex() >= index })
			}
			r.kill("c1")
			r.kill("n")
			if n = r.open(r.cfgs["n"]); !n.Synced() {
				t.Error("it restarted without a map")
			}
			mustHave(t, n, "user.second")
		})
	}
}

// pausingLog calls a function when a message is logged, which holds up the goroutine that logs it.
type pausingLog struct {
	message string
	pause   func()
}

func (l pausingLog) Write(line []byte) (int, error) {
	if strings.Contains(string(line), l.message) {
		l.pause()
	}
	return len(line), nil
}

func (l pausingLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// The leader is about to change a voter's address when an operator demotes that voter. The demotion holds.
func TestDemotionDuringAddressChange(t *testing.T) {
	t.Parallel()
	held, release := make(chan struct{}), make(chan struct{})
	resume := sync.OnceFunc(func() { close(release) })
	defer resume()
	log := pausingLog{"node has a new address", sync.OnceFunc(func() { close(held); <-release })}
	r := newRig(t)
	r.configure = func(c *Config) { c.Timing, c.Logger = stableTiming, log.logger() }
	r.grow(3, 0)
	leader := r.waitLeader()
	id := r.followers(leader.cfg.NodeID)[0].cfg.NodeID
	r.kill(id)
	if err := leader.SetAddress(testContext(t), id, "127.0.0.1:1"); err != nil {
		t.Fatal(err)
	}
	<-held
	brief, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	err := leader.Demote(brief, id)
	resume()
	if err != nil { // it had to wait for its turn
		err = leader.Demote(testContext(t), id)
	}
	if err != nil {
		t.Fatal(err)
	}
	r.eventually("the new address", func() bool { return inLog(leader, id, "127.0.0.1:1") })
	if voters := lead.Voters(leader.engine.Load().raft); len(voters) != 2 {
		t.Errorf("the demotion was undone: %v", voters)
	}
}
