package replication

import (
	"cmp"
	"context"
	"time"

	"murder/cluster/consensus/lead"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// A restore to a state after the last marker is not noticed. Cyrus then copies lost messages back from the replica, but it
// deletes or mixes up the replica's newer mailboxes (sync_support.c, mailbox_full_update and do_folders). So a round of markers
// follows at once when a backend creates, renames or deletes a mailbox.

// maxPromptRounds is how many may follow each other. After that, as in an import, markers keep their usual pace.
const maxPromptRounds = 50

// watchNames tells the watchers when their backend gains or loses a name.
func (m *Monitor) watchNames(ctx context.Context, _ *lead.Term) {
	for index := m.host.State().Index(); ctx.Err() == nil; {
		changes, next, err := m.host.Changes(ctx, index)
		if err != nil { // the regular rounds cover what is skipped
			sleep.For(ctx, roundEvery)
			next = m.host.State().Index()
		}
		index = next

		for _, c := range changes {
			if c.Old != "" && c.State == mbox.Active {
				continue
			}
			if w := m.watchers.Of(cmp.Or(c.Location, c.Old).Server()); w != nil {
				signal(w.pace.namesChanged)
			}
		}
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// pace spaces a watcher's rounds.
type pace struct {
	namesChanged chan struct{}
	prompt       int // the rounds since the last one without such a change
}

// await returns when the next round is due, and reports whether names have changed.
func (p *pace) await(ctx context.Context) (changed bool) {
	due := time.After(roundEvery)
	select {
	case <-p.namesChanged:
	case <-due:
		p.prompt = 0
		return false
	case <-ctx.Done():
		return false
	}

	p.prompt++
	if p.prompt > maxPromptRounds {
		select {
		case <-due:
		case <-ctx.Done():
		}
	}
	return true
}
