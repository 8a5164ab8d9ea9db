package cyrussync

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	// ProbeName is the empty mailbox that a Probe creates.
	ProbeName mbox.Name = "murder-replication-probe"
	// probeWait is five times the default of Cyrus's sync_repeat_interval.
	probeWait = 5 * time.Second
)

// ErrReplicating means that the source's changes arrive at the target.
var ErrReplicating = errors.New("the backend still replicates")

// Probe detects a running sync_client, which no command of Cyrus shows. It is safe for concurrent use.
type Probe struct {
	mu     sync.Mutex
	waited bool
	found  bool
}

// Check fails with ErrReplicating if the source replicates to the target. The first call creates ProbeName on a partition of
// the source and waits for it at the target; later calls only look there. The caller removes ProbeName from the source.
func (r *Probe) Check(ctx context.Context, p *Pair, partition string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.look(ctx, p); err != nil || r.waited {
		return err
	}
	probe := cyrusadmin.EmptyFolder(ProbeName, strings.ToLower(rand.Text()[:24]), partition, "murder-probe\tl\t")
	if err := p.Source.Apply(ctx, probe, nil); err != nil { // Cyrus replaces an earlier one, because that is empty
		return at(p.Source, err)
	}
	for until := time.Now().Add(probeWait); !r.waited; r.waited = time.Now().After(until) {
		select {
		case <-time.After(probeWait / 25):
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := r.look(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

func (r *Probe) look(ctx context.Context, p *Pair) error {
	if r.found {
		return ErrReplicating
	}
	if _, err := p.Target.Folder(ctx, ProbeName); errors.Is(err, cyrusadmin.ErrNoMailbox) {
		return nil
	} else if err != nil {
		return at(p.Target, err)
	}
	r.found = true
	return errors.Join(ErrReplicating, at(p.Target, p.Target.LocalRemove(ctx, ProbeName)))
}
