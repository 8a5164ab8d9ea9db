package compare

import (
	"context"
	"fmt"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

const (
	askLimit   = time.Second  // for a voter's digest at an index that it has reached
	reachLimit = 3 * askLimit // for one that may have to catch up first
)

// Request asks a node for the digest of its copy at an index.
type Request struct {
	Index uint64 `json:"index"`
}

// Answer is that digest.
type Answer struct {
	Digest string `json:"digest"`
}

// All compares the copies of all members at one index: an entry fixes it, and every member says what its digest was
// there.
func (c *Copies) All(ctx context.Context) (admin.DigestReport, error) {
	// The index is that of an entry of its own: every copy comes by it, and notes its digest. A copy that
	// began from a snapshot behind the last change would not have the digest of a barrier's index.
	index, err := c.Mark(ctx)
	if err != nil {
		return admin.DigestReport{}, fmt.Errorf("comparing the copies of the map: %w", err)
	}
	report := admin.DigestReport{Index: index, Equal: true}
	var addrs []string
	c.Own.View().Nodes(func(rec fsm.Node) bool {
		report.Nodes = append(report.Nodes, admin.NodeDigest{Node: rec.ID})
		addrs = append(addrs, rec.Address)
		return true
	})
	ctx, cancel := context.WithTimeout(ctx, reachLimit)
	defer cancel()
	var wg sync.WaitGroup
	for i := range report.Nodes {
		wg.Go(func() {
			m := &report.Nodes[i]
			var err error
			if m.Digest, err = c.ask(ctx, m.Node, addrs[i], index); err != nil {
				m.Error = err.Error()
			}
		})
	}
	wg.Wait()
	for _, m := range report.Nodes {
		report.Equal = report.Equal && m.Error == "" && m.Digest == report.Nodes[0].Digest
	}
	return report, nil
}

func (c *Copies) ask(ctx context.Context, node, addr string, index uint64) (string, error) {
	if node == c.Node {
		return c.digestAt(ctx, index)
	}
	l, err := c.Links.Get(ctx, node, addr)
	if err != nil {
		return "", err
	}
	var a Answer
	err = l.Call(ctx, "digest", Request{index}, &a)
	return a.Digest, err
}

// Answer says what this node's digest is at an index.
func (c *Copies) Answer(ctx context.Context, req Request) (Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, reachLimit)
	defer cancel()
	d, err := c.digestAt(ctx, req.Index)
	return Answer{d}, err
}

// digestAt returns the digest of this copy at an index that it has reached or is about to.
func (c *Copies) digestAt(ctx context.Context, index uint64) (string, error) {
	if err := c.Own.Wait(ctx, index); err != nil {
		return "", outcome.NotProposed("the copy of the map on node %s has not reached index %d", c.Node, index)
	}
	d, ok := c.Own.DigestAt(index)
	if !ok {
		return "", outcome.NotProposed("node %s no longer has a digest for index %d: retry", c.Node, index)
	}
	return d.String(), nil
}
