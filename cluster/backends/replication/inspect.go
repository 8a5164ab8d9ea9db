package replication

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Inspector tells the leader whether a replica can be relied on to have what it has received. It is safe for concurrent use.
//
// It stays connected to the replica. A restore or a new disk ends that connection, however quickly the server is back.
type Inspector struct {
	monitor          *Monitor
	backend, replica mbox.Server

	mu     sync.Mutex
	client *cyrusadmin.Client
	fault  error // lasts until the next Complete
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

	switch lag := i.monitor.Lag(i.backend); {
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
func (i *Inspector) resume(ctx context.Context) error {
	m := i.monitor
	for {
		point, err := Verified(ctx, m.host.State(), &m.admin, i.backend, i.replica)
		if err == nil && point.RolledBack {
			return fmt.Errorf("its replica %s has older data than it had before, as after a restore from a backup", i.replica)
		}
		if err == nil {
			i.client, err = m.admin.Dial(ctx, i.replica)
		}

		if err == nil {
			return nil
		}
		if !sleep(ctx, roundEvery/2) {
			return i.away(err)
		}
	}
}

func (i *Inspector) away(err error) error {
	return fmt.Errorf("its replica %s has restarted, or did not respond: %s", i.replica, admin.BriefError(err.Error()))
}

// reconnect forgets earlier faults.
func (i *Inspector) reconnect(ctx context.Context) error {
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
func (i *Inspector) awaitMeasurement(ctx context.Context) error {
	for patience := time.Now().Add(measuringGrace); ; {
		lag := i.monitor.Lag(i.backend)
		if lag != nil && lag.Known() && lag.SpoolError == "" {
			return i.Fault(ctx)
		}
		if err := i.Fault(ctx); err != nil && time.Now().After(patience) {
			return err
		}
		if !sleep(ctx, roundEvery/8) {
			return ctx.Err()
		}
	}
}
