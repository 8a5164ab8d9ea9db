package failover

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"murder/cluster/backends"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

var callReady = service.Method[mbox.Server, string]{Name: "failover-ready", Access: service.Coordinators} // a coordinator to the frontends

const (
	// readySample is how many mailboxes of each partition a plan opens on the replica.
	readySample = 100
	// loginLimit is for a frontend's three logins. A call to a dead frontend fails sooner, with its link.
	loginLimit = 3 * backend.LoginLimit
)

// examineReplica adds what a plan needs to know about the replica. A listing takes longer with each user, so the automatic
// failover of a protected pair first assumes that the replica matches the map. The job lists it in any case.
func (s *Service) examineReplica(ctx context.Context, p *failoverPlan) (err error) {
	replica := p.Pair.Partner
	if record, _ := p.v.Protection(p.Backend); p.Automatic && record.Status == fsm.ProtectionIn {
		if p.point, err = replication.Verified(ctx, p.v, &s.admin, p.Backend, replica); err != nil {
			return err
		}
		p.Records.Present = pairjob.RecordsAt(p.v, p.Backend)
		p.Ready, err = s.testReplica(ctx, replica, p.Records.Present, p.aligned)
		if err != nil || p.Ready.Opens && p.Ready.Unmounted == "" {
			return err
		}
	}

	if p.aligned, p.point, err = s.compare(ctx, p.Backend, replica); err != nil {
		return err
	}
	p.Records = sortRecords(p.v, p.Backend, p.point, p.aligned.Has, p.aligned.Doubted())
	p.Ready, err = s.testReplica(ctx, replica, p.Records.Present, p.aligned)
	return err
}

// testReplica tries the replica as its users would. records are those that would switch to it.
func (s *Service) testReplica(ctx context.Context, replica mbox.Server, records []mbox.Entry, a decide.Alignment) (r decide.Readiness, err error) {
	c, err := s.admin.Dial(ctx, replica)
	if err != nil {
		return r, err
	}
	defer c.Close()
	r.NoJournal = !c.HasServerNotes()
	if err := c.CheckBarrierRelease(ctx); errors.Is(err, cyrusadmin.ErrNoBarriers) { // a lost connection fails below
		r.NoBarriers = err
	}
	if r.ReadOnly, err = c.ReadOnly(ctx); err != nil || !s.host.State().Standby(replica) {
		return r, err
	}
	r.Refusal = s.askFrontends(ctx, replica)
	err = openSamples(ctx, c, &r, records, a)
	if err == nil {
		r.Spool = s.spoolFault(ctx, c, replica)
	}
	if err == nil && r.Spool == "" {
		r.Spool = replication.MissingFiles(ctx, s.host.Log, s.cfg.Backends.Health, c)
	}
	return r, err
}

func openSamples(ctx context.Context, c *cyrusadmin.Client, r *decide.Readiness, records []mbox.Entry, a decide.Alignment) error {
	future, byPartition := map[mbox.Name]bool{}, map[string][]mbox.Name{}
	for _, to := range a.Renames {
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
			r.Opens = true
		case err != nil:
			return err
		default:
			r.Unmounted = partition
		}
	}
	return nil
}

// askFrontends returns Readiness.Refusal. The first success ends it, so that a frontend on the dead host delays no failover.
func (s *Service) askFrontends(ctx context.Context, replica mbox.Server) (refusal string) {
	ctx, cancel := context.WithTimeout(ctx, loginLimit)
	defer cancel()

	for r := range callReady.Each(ctx, s.host, service.Nodes(s.host.State(), backends.ServesClients), replica) {
		if r.Err == nil && r.Out == "" {
			return ""
		}
		refusal = max(refusal, r.Out)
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
