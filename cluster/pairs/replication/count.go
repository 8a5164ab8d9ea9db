package replication

import (
	"context"

	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// needsCount reports whether UIDs say nothing about the missing messages. A failover skips UIDs, and in a mailbox that was
// never copied, most of them can belong to expunged mail.
func (d difference) needsCount() bool {
	if d.replica.Identity != d.latest.Identity {
		return d.latest.LastUID > 0
	}
	return d.newUIDs() >= cyrussync.UIDGap
}

func (d difference) newUIDs() int { return max(int(d.latest.LastUID)-int(d.replica.LastUID), 0) }

// missing returns how many messages the replica is known to lack.
func (d difference) missing() int {
	if d.needsCount() {
		return d.count
	}
	return d.newUIDs()
}

// countMessages queries both servers for those of the mailboxes that need it. A later round retries one that fails.
func (c *comparer) countMessages(ctx context.Context, names []mbox.Name) {
	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	began := c.host.Now()

	for _, name := range names {
		d := c.diffs[name]
		if d.ahead || d.counted || !d.needsCount() {
			continue
		}
		if c.host.Now().Sub(began) > roundEvery/2 { // the figure is not worth delaying the comparison
			return
		}

		var copied uint32
		all, err := c.clients[c.backend].MessageCount(ctx, name)
		if err == nil && d.replica.Identity == d.latest.Identity {
			copied, err = c.clients[c.replica].MessageCount(ctx, name)
		}
		if err == nil {
			d.counted, d.count = true, max(int(all)-int(copied), 0)
			c.diffs[name] = d
		}
	}
}
