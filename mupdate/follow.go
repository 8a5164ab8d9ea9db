package mupdate

import (
	"context"

	"murder/internal/mbox"
)

// Events are the callbacks of a follower, called by one goroutine. Each may be nil.
type Events struct {
	// Begin announces a dump that replaces everything known.
	Begin func()
	// Row is a record of the dump or, after Synced, a change: an absent State is a deletion. Rows may
	// repeat, and deletions may concern unknown names.
	Row func(mbox.Entry) error
	// Synced says that the dump is complete: what was not in it is gone.
	Synced func() error
}

// Update follows the map, or the records of some servers, until the connection or ctx ends; the
// error says which. Silence is probed with NOOP after a third of Timeout. Changes may be late: CatchUp asks for them.
func (c *Client) Update(ctx context.Context, hosts []mbox.Server, ev Events) error {
	defer c.bounded(ctx)()
	args := make([]string, len(hosts))
	for i, h := range hosts {
		args[i] = string(h)
	}
	tag := c.command("UPDATE", args...)
	if ev.Begin != nil {
		ev.Begin()
	}
	synced, probed := false, false
	c.quiet = func() bool {
		if !synced || probed || ctx.Err() != nil {
			return false
		}
		probed = true
		c.command("NOOP")
		return c.flushRenewed(ctx) == nil
	}
	defer func() { c.silence, c.quiet = c.cfg.Timeout, nil }()
	defer c.noops.end()
	for {
		f, err := c.read(ctx)
		if err != nil {
			return describe(err, "UPDATE", args)
		}
		e, row, err := rowOf(&f)
		switch {
		case err != nil:
		case row:
			if ev.Row != nil {
				err = ev.Row(e)
			}
		case f.tag == tag && !synced:
			if err = completion(&f); err == nil {
				synced = true
				c.silence = c.cfg.Timeout / 3
				c.noops.begin()
				if ev.Synced != nil {
					err = ev.Synced()
				}
			}
		default:
			if err = completion(&f); err == nil {
				c.noops.answered(c, f.tag)
			}
			probed = false
		}
		if err != nil {
			return describe(err, "UPDATE", args)
		}
	}
}
