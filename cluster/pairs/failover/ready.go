package failover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"murder/cluster/backends"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

const (
	callReady = "failover-ready" // a coordinator to the frontends
	// readySample is how many mailboxes of each partition a plan opens on the replica.
	readySample = 100
	// loginLimit is for a frontend's three logins. A call to a dead frontend fails sooner, with its link.
	loginLimit = 3 * backend.LoginLimit
)

// readiness is whether a replica could serve users.
type readiness struct {
	readOnly   bool
	noJournal  bool  // a failover must write each user's note at once; see cyrussync.Journal
	noBarriers error // its release cannot replicate synchronously
	// unmounted is a partition on which no sampled mailbox opens. Cyrus still lists those mailboxes.
	unmounted string
	opens     bool   // some mailbox on any partition
	spool     string // see spoolFault
	refusal   string // of a frontend's login, unless another frontend's has succeeded
}

// fault says why users could not work on the replica, or is empty.
func (r readiness) fault(replica mbox.Server) string {
	switch {
	case r.unmounted != "":
		return fmt.Sprintf("%s opens no sampled mailbox on the partition %s: mount it read-write; without its files, reconstruct would give users empty mailboxes", replica, r.unmounted)
	case r.spool != "":
		return r.spool
	case r.refusal != "":
		return fmt.Sprintf("frontends cannot use %s (%s): run murderctl backend check %[1]s", replica, r.refusal)
	}
	return ""
}

// examineReplica returns what a plan needs to know about the replica. A listing takes longer with each user, so the automatic
// failover of a protected pair first assumes that the replica matches the map. The job lists it in any case.
func (s *Service) examineReplica(ctx context.Context, v *fsm.View, server, replica mbox.Server, automatic bool) (a alignment, records sorted, r readiness, err error) {
	if record, _ := v.Protection(server); automatic && record.Status == fsm.ProtectionIn {
		if a.point, err = replication.Verified(ctx, v, &s.admin, server, replica); err != nil {
			return a, records, r, err
		}
		records.present = recordsAt(v, server)
		r, err = s.testReplica(ctx, replica, records.present, a)
		if err != nil || r.opens && r.unmounted == "" {
			return a, records, r, err
		}
	}

	if a, err = s.compare(ctx, server, replica); err != nil {
		return a, records, r, err
	}
	records = sortRecords(v, server, a.has)
	r, err = s.testReplica(ctx, replica, records.present, a)
	return a, records, r, err
}

// testReplica tries the replica as its users would. records are those that would switch to it.
func (s *Service) testReplica(ctx context.Context, replica mbox.Server, records []mbox.Entry, a alignment) (r readiness, err error) {
	c, err := s.admin.Dial(ctx, replica)
	if err != nil {
		return r, err
	}
	defer c.Close()
	r.noJournal = !c.HasServerNotes()
	if err := c.CheckBarrierRelease(ctx); errors.Is(err, cyrusadmin.ErrNoBarriers) { // a lost connection fails below
		r.noBarriers = err
	}
	if r.readOnly, err = c.ReadOnly(ctx); err != nil || !s.host.State().Standby(replica) {
		return r, err
	}
	r.refusal = s.askFrontends(ctx, replica)
	err = r.openSamples(ctx, c, records, a)
	if err == nil {
		r.spool = s.spoolFault(ctx, c, replica)
	}
	if err == nil && r.spool == "" {
		r.spool = replication.MissingFiles(ctx, s.host.Log, s.cfg.Backends.Health, c)
	}
	return r, err
}

func (r *readiness) openSamples(ctx context.Context, c *cyrusadmin.Client, records []mbox.Entry, a alignment) error {
	future, byPartition := map[mbox.Name]bool{}, map[string][]mbox.Name{}
	for _, to := range a.renames {
		future[to] = true
	}
	for _, e := range records {
		if _, partition := e.Location.Split(); !future[e.Name] && !c.Namespace().IsDeleted(e.Name) {
			byPartition[partition] = append(byPartition[partition], e.Name)
		}
	}
	for _, partition := range slices.Sorted(maps.Keys(byPartition)) {
		var sample []mbox.Name
		for names, i := byPartition[partition], 0; i < len(names); i += 1 + len(names)/readySample {
			sample = append(sample, names[i])
		}
		// Cyrus omits what it cannot open (sync_support.c, sync_get_mailboxes).
		switch folders, err := c.States(ctx, sample); {
		case len(folders) > 0, cyrussync.IsRefusal(err):
			r.opens = true
		case err != nil:
			return err
		default:
			r.unmounted = partition
		}
	}
	return nil
}

// askFrontends returns readiness.refusal. The first success ends it, so that a frontend on the dead host delays no failover.
func (s *Service) askFrontends(ctx context.Context, replica mbox.Server) (refusal string) {
	ctx, cancel := context.WithTimeout(ctx, loginLimit)
	defer cancel()
	type reply struct {
		refusal string
		err     error
	}
	nodes := slices.Collect(s.host.State().Nodes)
	replies, asked := make(chan reply, len(nodes)), 0
	for _, node := range nodes {
		if backends.ServesClients(node) {
			asked++
			go func() {
				var r reply
				r.err = s.host.Call(ctx, node.ID, node.Address, callReady, replica, &r.refusal)
				replies <- r
			}()
		}
	}
	for range asked {
		r := <-replies
		if r.err == nil && r.refusal == "" {
			return ""
		}
		refusal = max(refusal, r.refusal)
	}
	return refusal
}

// tryReplica returns why this frontend cannot use a replica, or "".
func (s *Service) tryReplica(ctx context.Context, _ identity.Member, replica mbox.Server) (why string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, loginLimit-time.Second/2)
	defer cancel()
	if err := s.cfg.Backends.TryBackend(ctx, replica); err != nil {
		why = s.host.ID + ": " + err.Error()
	}
	return why, nil
}
