package decide

import (
	"fmt"
	"slices"
	"time"

	"murder/cluster/backends"
	"murder/cluster/pairs/pairjob"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// FailoverFacts are the options of a failover, and what its plan has found out about both servers.
type FailoverFacts struct {
	Backend mbox.Server
	Pair    fsm.Pair // the backend's; it is replaced already if the failover is being repeated

	IsOff, Force, IfDown bool // the operator's flags
	Automatic            bool
	FenceOptional        bool // see AutoSetting

	CanPowerOff bool // failover.fence_exec is set
	Alive       Liveness
	Ready       Readiness
	Records     Records
	Doubted     int // mailboxes on the replica that may be earlier ones of the same name
	// HistoryGap is when the map's history begins, if replication may have stopped before that.
	HistoryGap time.Time
	// OpensNothing means that the backend has opened no mailbox for the whole wait, and still does not.
	OpensNothing bool
	Restored     bool  // the replica is newer, so what it lacks was deleted or moved
	RolledBack   bool  // the replica has lost changes that it had received
	Unprotected  error // why a synchronous replica may lack acknowledged mail
}

// Failover returns the job of a failover, and why it must not be submitted, or "".
func Failover(f FailoverFacts) (job pairjob.Params, obstacle string) {
	job = pairjob.Params{Backend: f.Backend, Replica: f.Pair.Partner, IsOff: f.IsOff || f.Pair.Replaced(), Automatic: f.Automatic,
		Rejoin: f.Pair.State == fsm.PairReturned}
	return job, f.obstacle()
}

// useless reports whether the replica has nothing to serve.
func (f FailoverFacts) useless() bool {
	// If the backend has lost everything, only a failover clears the replica's doubtful copies, which block backend forget.
	onlyWay := f.Doubted > 0 && !slices.ContainsFunc(f.Records.Lacking, func(e mbox.Entry) bool { return !e.Missing })
	return !f.Pair.Replaced() && len(f.Records.Present) == 0 && len(f.Records.Lacking) > 0 && !onlyWay && !f.Restored
}

// obstacle returns why the failover cannot be applied, or "".
func (f FailoverFacts) obstacle() string {
	replica, repeated := f.Pair.Partner, f.Pair.Replaced()
	switch {
	case f.useless() && f.Doubted > 0:
		return fmt.Sprintf("the replica %s has none of the %d mailboxes for certain, so a failover would help no user yet. Repair %s. "+
			"If its disks are lost, start Cyrus there with empty directories, run murderctl backend reconcile %[3]s, stop Cyrus, "+
			"and repeat this; you can then undelete the copies that are set aside", replica, len(f.Records.Lacking), f.Backend)
	case f.useless():
		return fmt.Sprintf("the replica %s has none of the %d mailboxes, so a failover would help no user. Repair %s, or restore the mailboxes on the replica",
			replica, len(f.Records.Lacking), f.Backend)
	case f.Alive.Greets() && f.Automatic && !f.OpensNothing:
		return f.Alive.String()
	case f.RolledBack && f.Automatic:
		return DescribeRollback(replica)
	case f.Unprotected != nil && f.Automatic:
		return f.Unprotected.Error()
	case f.Ready.ReadOnly:
		return fmt.Sprintf("users could change nothing on %s: %s", replica, backends.ReadOnlyAdvice)
	case f.IsOff && f.Alive.contradictsOff(f.Force) != "":
		return f.Alive.contradictsOff(f.Force)
	case f.IfDown && f.Alive.Greets() && !f.Pair.Fenced():
		return fmt.Sprintf("%s. If it works, run murderctl backend switch-over %s; otherwise fail it over by name", f.Alive, f.Backend)
	case !f.IsOff && !repeated && !f.CanPowerOff && !f.FenceOptional:
		return fmt.Sprintf("failover.fence_exec is not set, and %s may only be cut off from the coordinators. "+
			"Power it off, then run: murderctl backend fail-over %[1]s --is-off --yes", f.Backend)
	case f.Ready.Unmounted != "" && !f.Ready.Opens:
		return f.Ready.Fault(replica)
	case !repeated && !f.HistoryGap.IsZero() && !f.Force:
		return fmt.Sprintf("%s may have stopped replicating before %s, when the map's history begins. A name that was reused in between "+
			"would open the earlier owner's mail. Add --force only if several users have later mail there, or if you never reuse names",
			replica, f.HistoryGap.Format(time.DateTime+" MST"))
	case f.Automatic:
		return f.Ready.Fault(replica)
	}
	return ""
}

// DescribeRollback explains FailoverFacts.RolledBack.
func DescribeRollback(replica mbox.Server) string {
	return fmt.Sprintf("the replica %s has older data than it had before, as after a restore from a backup", replica)
}

// Readiness is whether a replica could serve users.
type Readiness struct {
	ReadOnly   bool
	NoJournal  bool  // a failover must write each user's note at once; see cyrussync.Journal
	NoBarriers error // its release cannot replicate synchronously
	// Unmounted is a partition on which no sampled mailbox opens. Cyrus still lists those mailboxes.
	Unmounted string
	Opens     bool   // some mailbox on any partition
	Spool     string // why it could not store its users' mail
	Refusal   string // of a frontend's login, unless another frontend's has succeeded
}

// Fault says why users could not work on the replica, or is empty.
func (r Readiness) Fault(replica mbox.Server) string {
	switch {
	case r.Unmounted != "":
		return fmt.Sprintf("%s opens no sampled mailbox on the partition %s: mount it read-write; without its files, reconstruct would give users empty mailboxes", replica, r.Unmounted)
	case r.Spool != "":
		return r.Spool
	case r.Refusal != "":
		return fmt.Sprintf("frontends cannot use %s (%s): run murderctl backend check %[1]s", replica, r.Refusal)
	}
	return ""
}

// Records are a backend's records by what its replica has.
type Records struct {
	Present, Lacking []mbox.Entry
	// Dropped are records that would only do harm: those of probes, and of lacking mailboxes that are deleted or created on first use.
	Dropped []mbox.Entry
	// Adopted are folders that only the replica has, and that get a record.
	Adopted []mbox.Name
}

// SortRecords sorts a server's records by the names that its replica has.
func SortRecords(v *fsm.View, server mbox.Server, has map[mbox.Name]bool) (s Records) {
	for _, e := range pairjob.RecordsAt(v, server) {
		top, automatic := cyrussync.IsAutomatic(e.Name)
		switch {
		case cyrussync.IsProbe(e.Name):
			s.Dropped = append(s.Dropped, e)
		case has[e.Name]:
			s.Present = append(s.Present, e)
		// While the map has a user's #sieve elsewhere, the replica cannot create one, and refuses the ManageSieve login.
		case v.InDeletedTree(e.Name), automatic && !has[top] && has[fsm.MoveRoot(e.Name)]:
			s.Dropped = append(s.Dropped, e)
		default:
			s.Lacking = append(s.Lacking, e)
		}
	}
	return s
}

// contradictsOff returns why the operator's word that the server is off is not accepted, or "".
func (l Liveness) contradictsOff(force bool) string {
	why := fmt.Sprintf("%s, so it is not off. Stop it first: it would keep accepting mail that users never see", l)
	switch {
	case l.Greets():
		return why
	case l.Off(), force:
		return ""
	}
	return why + ". If it is off, and a proxy or firewall accepts those connections, add --force"
}
