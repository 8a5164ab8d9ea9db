package compare

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/replica"
	"murder/cluster/peer/transport"
)

// Whose copy is right, when two differ, is for a majority of the voters to say: a leader whose copy was changed
// by a bad disk or bad memory must not talk all others out of theirs.
//
//   - Before a leader states a digest in the log, it asks the voters for theirs at that index. If a majority has
//     another, the leader is the odd one and gives up the lead.
//   - Whoever finds that a statement does not fit its own copy asks the voters, too. Until it knows it is in
//     doubt, and confirms nothing.
//   - A learner in the minority throws its copy away. A voter must not: it keeps its log and goes on to vote, for
//     its log is as good as any, but it confirms nothing, leads nobody, keeps no snapshot, and waits for somebody
//     to look at its machine. A restart does not acquit it: the snapshot that it begins with may be wrong, too.
//
// Without a majority that agrees (two voters, or most of them gone) nobody is found wrong.
const judgeInterval = 5 * time.Second

// Copies compares this node's copy of the map with those of the others.
type Copies struct {
	Node    string
	Own     *replica.Replica
	Links   *transport.LinkSet
	Log     *slog.Logger
	Servers func() []raft.Server // that take part
	// Mark adds an entry to the log that changes nothing, and returns its index.
	Mark func(context.Context) (uint64, error)

	mu     sync.Mutex
	judged time.Time
}

// Judge asks the voters whose copy is right if this one does not agree with what a leader has stated.
func (c *Copies) Judge(ctx context.Context) {
	d := c.Own.Dispute()
	if d == nil || !c.due() {
		return
	}
	switch right, _ := c.Majority(ctx, d.Index); right {
	case "":
		c.Log.Error("this node's copy of the map differs from the leader's, and there is no majority to determine which is correct", "index", d.Index,
			"hint", "run murderctl cluster verify, and see docs/runbooks/recovery.md")
	case d.Own.String():
		c.Log.Error("the leader's copy of the map differs from that of a majority of the voters", "index", d.Index, "leader", d.Leader.String(), "right", right)
		c.Own.Decide(d, false)
	default:
		c.Log.Error(replica.ErrDiverged.Error(), "index", d.Index, "own", d.Own.String(), "right", right, "hint", replica.DivergedHint)
		c.Own.Decide(d, true)
	}
}

// due keeps a node from asking all the time.
func (c *Copies) due() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.judged.IsZero() && time.Since(c.judged) < judgeInterval {
		return false
	}
	c.judged = time.Now()
	return true
}

// Majority returns the digest that a majority of the voters had at an index, "" if none is known; split reports
// that two of them had different ones.
func (c *Copies) Majority(ctx context.Context, index uint64) (right string, split bool) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	var voters []raft.Server
	for _, s := range c.Servers() {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s)
		}
	}
	digests := make([]string, len(voters))
	var wg sync.WaitGroup
	for i, s := range voters {
		wg.Go(func() {
			d, err := c.ask(ctx, string(s.ID), string(s.Address), index)
			if err != nil {
				c.Log.Debug("cannot compare digests", "peer", string(s.ID), "index", index, "err", err)
				return
			}
			digests[i] = d
		})
	}
	wg.Wait()
	count := make(map[string]int)
	for _, d := range digests {
		if d == "" {
			continue
		}
		if count[d]++; count[d] > len(voters)/2 {
			right = d
		}
	}
	return right, len(count) > 1
}
