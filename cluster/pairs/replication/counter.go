package replication

import (
	"context"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/service"
	"murder/internal/mbox"
)

// The first marker of each of the leader's rounds carries the restore counter (relay/counter.go), which so costs no extra write.
// Such a marker is removed only when a higher one has reached the replica, so the counter never falls on either server.
//
// The counter follows the clock where it can. After a reset it is then also above that of any backup of the replica.

// ResetCounter lets a backend replicate to a server, even if that has newer data.
func ResetCounter(ctx context.Context, h *service.Host, a *backends.Admin, backend, replica mbox.Server) error {
	p := Pair{Host: h, Admin: *a, Backend: backend, Replica: replica}
	defer p.Close()
	if err := p.resetCounter(ctx); err != nil {
		return fmt.Errorf("resetting the restore counter: %w", err)
	}
	return nil
}

// CheckNotOlder returns nil if a backend has no replica, or one that has no newer data.
func CheckNotOlder(ctx context.Context, h *service.Host, a *backends.Admin, backend mbox.Server) error {
	p := Pair{Host: h, Admin: *a, Backend: backend, Replica: h.State().Pair(backend).Replica()}
	if p.Replica == "" {
		return nil
	}
	defer p.Close()

	_, restored, err := p.readCounters(ctx)
	if err != nil {
		return fmt.Errorf("its replica may be newer, and cannot be compared: %w", err)
	}
	if restored {
		return relay.ErrRestored
	}
	return nil
}

// restoreTestLimit is short, because a backend whose replica hangs must still be drained.
const restoreTestLimit = 3 * time.Second

// isRestored compares the counters now, because the leader may not have noticed a restore yet.
func (p *Pair) isRestored(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, restoreTestLimit)
	defer cancel()

	_, restored, err := p.readCounters(ctx)
	return err == nil && restored
}

func (p *Pair) resetCounter(ctx context.Context) error {
	present, _, err := p.readCounters(ctx)
	if err != nil {
		return err
	}
	return p.write(ctx, p.nextCounter(present))
}

func (p *Pair) counter(markers ...string) int64 { return relay.Counter(p.Backend, markers...) }

// readCounters returns the markers of both servers, and whether the replica may have newer data. The next write uses the
// same connection, so no restore can come between the two.
func (p *Pair) readCounters(ctx context.Context) (present []string, restored bool, err error) {
	recorded := p.Host.State().RestoreCounter(p.Backend) // in this order, because the counters may rise in between
	onReplica, err := p.markers(ctx, p.Replica)
	if err != nil {
		return nil, false, err
	}
	onBackend, err := p.markers(ctx, p.Backend)
	if err != nil {
		return nil, false, err
	}
	return slices.Concat(onBackend, onReplica), p.isOlder(onBackend, onReplica, recorded), nil
}

// isOlder also covers a restore that only Raft's record reveals, unless the replica is known to be older still, or an operator
// has reset the counter since. The repair's UID gap would make replication expunge what only the replica has.
func (p *Pair) isOlder(onBackend, onReplica []string, recorded int64) bool {
	counter, own, copied := p.counter(onBackend...), relay.LatestStamp(onBackend...).Counter, relay.LatestStamp(onReplica...).Counter
	return counter < p.counter(onReplica...) || max(counter, own) < recorded && copied >= max(own, 1)
}

func (p *Pair) nextCounter(present []string) string {
	return relay.CounterMarker(p.Backend, max(p.Host.Now().UnixMilli(), p.counter(present...)+1), nonce())
}

// superseded returns the markers whose counter is below that of a marker that has reached the replica.
func (p *Pair) superseded(markers []string, arrived string) (list []string) {
	for _, marker := range markers {
		if n := p.counter(marker); n > 0 && n < p.counter(arrived) && !slices.Contains(list, marker) {
			list = append(list, marker)
		}
	}
	return list
}

// restoredAdvice begins with the steps that lose nothing.
func restoredAdvice(backend, replica mbox.Server) supervisor.Remedy {
	return remedyOf("restored",
		admin.Do("stop Cyrus").On(string(backend)).Run("systemctl stop cyrus-imapd"),
		admin.Do("mount it and start Cyrus").When("if its configdirectory is only unmounted"),
		admin.Do("keep the newer mail on "+string(replica)).Run(admin.Suggest("backend fail-over", backend)).
			When("otherwise"),
		admin.See("docs/runbooks/restore-mail.md#a-backend-was-restored-from-a-backup"))
}

func (w *watcher) recordRestored(restored bool) {
	w.mu.Lock()
	defer w.unlockAndReport()
	if restored == w.lag.Restored {
		return
	}

	w.lag.Restored = restored
	w.progress.awaited = w.host.Now() // Cyrus gets time to reconnect afterwards
	w.spoolBack.Store(true)
	if restored {
		w.host.Log.Warn("a backend has older data than its replica", "backend", w.backend, "replica", w.replica)
	}
}
