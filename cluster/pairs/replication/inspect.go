package replication

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/relay"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// Inspector tells the leader whether a replica can be relied on to have what it has received. Only one Complete may run at a time.
//
// It stays connected to the replica. A restore or a new disk ends that connection, however quickly the server is back.
type Inspector struct {
	monitor          *Monitor
	backend, replica mbox.Server

	mu     sync.Mutex
	client *cyrusadmin.Client
	fault  error // lasts until the next Complete

	// Complete keeps these from one call to the next.
	blocked []mbox.Name // it could not copy them
	// hasReaders is set once it has compared the seen state of all the site's users, until the replica may have lost data.
	hasReaders atomic.Bool
}

// Inspect returns an Inspector, which the caller must close.
func (m *Monitor) Inspect(backend, replica mbox.Server) *Inspector {
	return &Inspector{monitor: m, backend: backend, replica: replica}
}

// Fault returns why the replica may have lost mail since the last Complete began, or nil.
func (i *Inspector) Fault(ctx context.Context) error {
	checked := make(chan error, 1)
	go func() { checked <- i.checkConnection(context.WithoutCancel(ctx)) }() // a caller who gives up must not end the connection
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-checked:
		if err != nil {
			return err
		}
	}

	switch lag := i.monitor.cfg.Pairs.Facts(i.backend).Lag; {
	case lag == nil:
	case lag.SpoolError != "":
		return fmt.Errorf("the spool of %s has failed: %s", i.replica, lag.SpoolError)
	case lag.Diverged.Count > 0:
		return fmt.Errorf("its replica is behind in %s, although the sync log has been processed: %s",
			admin.Count(lag.Diverged.Count, "mailbox"), lag.Diverged.First)
	}
	return nil
}

func (i *Inspector) checkConnection(ctx context.Context) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.fault != nil {
		return i.fault
	}

	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	if i.client == nil {
		i.fault = i.resume(ctx)
	} else if err := noop(ctx, i.client); err != nil {
		i.fault = i.away(err)
	}
	return i.fault
}

// resume continues the work of the previous leader. The restore counter covers the time in between.
func (i *Inspector) resume(ctx context.Context) (err error) {
	for {
		if i.client, err = i.monitor.admin.Dial(ctx, i.replica); err == nil {
			return i.readCounter(ctx)
		}
		if !sleep.For(ctx, roundEvery/2) {
			return i.away(err)
		}
	}
}

// CheckCounter returns an error if the replica has lost changes, as when files are restored while Cyrus runs. It follows Fault.
func (i *Inspector) CheckCounter(ctx context.Context) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.fault == nil && i.client != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), commandLimit)
		defer cancel()
		i.fault = i.readCounter(ctx)
	}
	return i.fault
}

func (i *Inspector) readCounter(ctx context.Context) error {
	v := i.monitor.host.State()
	point := Last(v, i.backend, i.replica)
	markers, err := i.client.Subscriptions(ctx, relay.MarkerUser)
	switch {
	case err != nil:
		return i.away(err)
	case !point.Time.IsZero() && point.limitTo(v, relay.Counter(i.backend, markers...)).RolledBack:
		return fmt.Errorf("its replica %s has older data than it had before, as after a restore from a backup", i.replica)
	}
	return nil
}

func (i *Inspector) away(err error) error {
	return fmt.Errorf("its replica %s has restarted, or did not respond: %s", i.replica, admin.BriefError(err.Error()))
}

// reconnect forgets earlier faults.
func (i *Inspector) reconnect(ctx context.Context) error {
	if i.hasReaders.Load() && i.checkConnection(ctx) != nil {
		i.hasReaders.Store(false)
	}

	client, err := i.monitor.admin.Dial(ctx, i.replica)
	if err != nil {
		return i.away(err)
	}

	return i.replace(client, nil)
}

// Close logs out.
func (i *Inspector) Close() { _ = i.replace(nil, net.ErrClosed) }

func (i *Inspector) replace(client *cyrusadmin.Client, fault error) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	unused := client
	if !errors.Is(i.fault, net.ErrClosed) {
		unused, i.client, i.fault = i.client, client, fault
	}

	if unused != nil {
		unused.Close()
	}
	return i.fault
}

// awaitMeasurement waits until the monitor knows how far the replica has come, which a failover needs to tell a mailbox from
// an earlier one of its name. Its comparison is slower than Complete's, and takes a round to notice a repair.
// Markers that were written after a time must have arrived.
func (i *Inspector) awaitMeasurement(ctx context.Context, after time.Time) error {
	for patience := time.Now().Add(measuringGrace); ; {
		lag := i.monitor.cfg.Pairs.Facts(i.backend).Lag
		if lag != nil && lag.Known() && lag.SpoolError == "" && !lag.Reached.Before(after) {
			return i.Fault(ctx)
		}
		if err := i.Fault(ctx); err != nil && time.Now().After(patience) {
			return err
		}

		i.monitor.hurrySweep(i.backend)
		if !sleep.For(ctx, roundEvery/20) {
			return ctx.Err()
		}
	}
}
