package cyrussync

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	// ProbePrefix begins the names of the empty mailboxes and users with which the cluster tests backends.
	ProbePrefix = "murder-probe-"
	// probeWait is five times the default of Cyrus's sync_repeat_interval.
	probeWait = 5 * time.Second
	// probeValid is how long a result is reused, so that a plan does not wait for each of its users.
	probeValid = 2 * time.Minute
	probeLimit = time.Minute
)

// CheckPrefix begins the names of the users that backend check creates.
const CheckPrefix = "murder-check-"

// IsProbe reports whether a mailbox is one that the cluster has created for a test. It holds nobody's mail.
func IsProbe(name mbox.Name) bool {
	// Release 0.3.0 used the second name.
	for _, prefix := range [...]string{ProbePrefix, "murder-replication-probe", CheckPrefix} {
		if strings.HasPrefix(strings.TrimPrefix(string(name), "user."), prefix) {
			return true
		}
	}
	return false
}

// Probe finds out whether changes on one backend appear on another, because a sync_client runs or because both are one
// server. No command of Cyrus shows either. It is safe for concurrent use.
type Probe struct {
	// Owner distinguishes the mailboxes of Probes that may run at the same time.
	Owner string
	// Held, if set, reports whether a server's sync_client is known to reach no other server. There is then nothing to wait for.
	Held func(context.Context, mbox.Server) bool

	mu     sync.Mutex
	passed map[string]time.Time // by link.key
	busy   map[string]*sync.Mutex
}

// link is a direction between two backends. partition is one that exists on the first.
type link struct {
	from, to  *cyrusadmin.Client
	partition string
}

func (l link) key() string {
	return fmt.Sprintln(server(l.from), address(l.from), server(l.to), address(l.to))
}

// check fails with ErrReplicating or ErrSameServer if an empty mailbox that it creates at the start of a link appears at
// its end. It takes probeWait, unless all links have passed recently, and after since.
func (r *Probe) check(ctx context.Context, since time.Time, links ...link) error {
	// A lock for each link, taken in one order: workers on the same route share a result, and other routes do not wait.
	slices.SortFunc(links, func(a, b link) int { return strings.Compare(a.key(), b.key()) })
	links = slices.CompactFunc(links, func(a, b link) bool { return a.key() == b.key() })
	for _, l := range links {
		lock := r.lock(l.key())
		lock.Lock()
		defer lock.Unlock()
	}
	r.mu.Lock()
	links = slices.DeleteFunc(links, func(l link) bool {
		passed := r.passed[l.key()]
		return time.Since(passed) < probeValid && passed.After(since)
	})
	r.mu.Unlock()
	if err := ctx.Err(); err != nil || len(links) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeLimit) // what is created must be deleted
	defer cancel()
	if err := r.run(ctx, links); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range links {
		r.passed[l.key()] = time.Now()
	}
	return nil
}

func (r *Probe) lock(key string) *sync.Mutex {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.busy == nil {
		r.busy, r.passed = map[string]*sync.Mutex{}, map[string]time.Time{}
	}
	if r.busy[key] == nil {
		r.busy[key] = new(sync.Mutex)
	}
	return r.busy[key]
}

func (r *Probe) run(ctx context.Context, links []link) (err error) {
	probes := make([]cyrusadmin.Folder, len(links))
	for i, l := range links {
		hash := sha256.Sum256(fmt.Appendln(nil, r.Owner, server(l.from), server(l.to)))
		name := mbox.Name(fmt.Sprintf("%s%x", ProbePrefix, hash[:6])) // always the same, so that a crash leaves it only until the next time
		probes[i] = cyrusadmin.EmptyFolder(name, newUniqueID(), l.partition, "murder-probe\tl\t")
		if err := DeleteProbe(ctx, l.from, name); err != nil {
			return err
		}
		if err := l.from.Apply(ctx, probes[i], nil); err != nil {
			return fmt.Errorf("creating a test mailbox: %w", (&Pair{Target: l.from}).written(err))
		}
		defer func() { err = cmp.Or(err, DeleteProbe(ctx, l.from, name)) }()
	}
	for begun, first := time.Now(), true; ; first = false {
		last := time.Since(begun) > probeWait || len(links) == 1 && r.Held != nil && r.Held(ctx, server(links[0].from))
		for i, l := range links {
			if err := l.look(ctx, probes[i], first); err != nil {
				return err
			}
		}
		if last {
			return nil
		}
		time.Sleep(probeWait / 25)
	}
}

func (l link) look(ctx context.Context, probe cyrusadmin.Folder, first bool) error {
	f, err := l.to.Folder(ctx, probe.Name)
	switch {
	case errors.Is(err, cyrusadmin.ErrNoMailbox), err == nil && f.UniqueID != probe.UniqueID:
		return nil
	case err != nil:
		return at(l.to, err)
	case first && (l.from.Servername() == "" || l.to.Servername() == ""):
		err = sameServer(l.from, l.to)
	default:
		err = keep(ErrReplicating, "%s still replicates to %s: %s, and repeat the command", server(l.from), server(l.to), StopReplication)
	}
	return errors.Join(err, DeleteProbe(ctx, l.to, probe.Name))
}

// StopReplication tells an operator how to end a server's replication permanently.
const StopReplication = "on it, stop sync_client, remove sync_log, sync_host and sync_rightnow_channel from imapd.conf, restart Cyrus, " +
	"delete the sync directory in its configdirectory"

func newUniqueID() string { return strings.ToLower(rand.Text()[:24]) }

// CheckOneWay fails with ErrReplicating or ErrSameServer if changes on the source appear on the target. The partition is
// one of the source.
func (p *Pair) CheckOneWay(ctx context.Context, partition string) error {
	return p.Probe.check(ctx, p.ProbeSince, link{p.Source, p.Target, partition})
}

// CheckApart is CheckOneWay in both directions. A move needs it: XFER logs the deletion of the user for the source's
// sync_client (Cyrus: user.c, user_deletedata), and the target logs every state of the unfinished copy.
func (p *Pair) CheckApart(ctx context.Context, sourcePartition, targetPartition string) error {
	return p.Probe.check(ctx, p.ProbeSince, link{p.Source, p.Target, sourcePartition}, link{p.Target, p.Source, targetPartition})
}
