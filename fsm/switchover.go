package fsm

import (
	"fmt"
	"strings"

	"murder/internal/mbox"
)

// A switchover is a job item that swaps a backend with its replica. Package cluster/pairs/switchover runs it. This file
// has what every node must know about it: when it holds the users, that it excludes moves, and the swap itself.

// SwitchoverHolding is the step in which frontends keep clients and deliveries away from both servers. The hold ends with
// the worker's lease.
const SwitchoverHolding = "holding"

// switchoverPrefix begins the name of the item. No mailbox has "*" in its name.
const switchoverPrefix = "*switch-over/"

// SwitchoverItem returns the job item that switches a backend over to its replica.
func SwitchoverItem(from, to mbox.Server) ItemSpec {
	return ItemSpec{Name: switchoverPrefix + string(from), Resources: []string{string(to)}}
}

// Switchover is what a job item says about a switchover.
type Switchover struct {
	ID       ItemID
	From, To mbox.Server
	Held     bool
}

// Switchover returns the item as a switchover.
func (it JobItem) Switchover() (Switchover, bool) {
	from, ok := strings.CutPrefix(it.Name, switchoverPrefix)
	if !ok || len(it.Resources) != 1 {
		return Switchover{}, false
	}
	return Switchover{ID: it.ID, From: mbox.Server(from), To: mbox.Server(it.Resources[0]),
		Held: it.State == ItemRunning && it.Step == SwitchoverHolding}, true
}

// SwitchoverOf returns the unfinished switchover in which a server takes part, on either side.
func (v *View) SwitchoverOf(server mbox.Server) (Switchover, bool) {
	return v.jobIndexes.switchover(server)
}

var firstSwitchover = &JobItem{ItemSpec: ItemSpec{Name: switchoverPrefix}}

func (x jobIndexes) switchover(server mbox.Server) (s Switchover, found bool) {
	x.names.Ascend(firstSwitchover, func(it *JobItem) (more bool) {
		s, more = it.Switchover()
		found = more && (s.From == server || s.To == server)
		return more && !found
	})
	if !found {
		return Switchover{}, false
	}
	return s, true
}

// switchoverState is MoveState for the switchover of a mailbox's backend.
func (v *View) switchoverState(n mbox.Name) (open, held bool) {
	if v.jobIndexes.names.Len() == 0 {
		return false, false
	}
	it, ok := v.mailboxes.Get(item{name: n})
	if !ok {
		return false, false
	}
	s, open := v.SwitchoverOf(it.location.Server())
	return open, s.Held
}

// OffLimits reports whether frontends must not use a server for clients or deliveries now, whatever an earlier lookup said.
func (v *View) OffLimits(server mbox.Server) bool {
	if s, _ := v.SwitchoverOf(server); s.Held {
		return true
	}
	return v.Standby(server) && v.Server(server).Active == 0 // a replica serves users while a failover runs
}

// Active returns the backend that a replica has copies of, and any other server itself.
func (v *View) Active(server mbox.Server) mbox.Server {
	if b, ok := v.backends.Get(server); ok && b.ReplicaOf != "" {
		return b.ReplicaOf
	}
	return server
}

// excludeSwitchover refuses a new item if a switchover would then share a server with a move or with another switchover.
func (m *Machine) excludeSwitchover(spec ItemSpec) (r Result) {
	if m.clusterVersion < Version5 {
		return r
	}
	it := JobItem{ItemSpec: spec}
	move, isMove := it.Move()
	s, isSwitchover := it.Switchover()
	if isMove {
		s.From, s.To = move.From, move.To
	} else if !isSwitchover {
		return r
	}
	for _, server := range [...]mbox.Server{s.From, s.To} {
		if other, open := m.jobIndexes.switchover(server); open {
			return refuseJob(RefusedDuplicate, "%s is being switched over in job %d", other.From, other.ID.Job)
		}
	}
	if isSwitchover {
		m.jobIndexes.names.Scan(func(other *JobItem) bool {
			move, ok := other.Move()
			if ok && m.moveUses(move, s.From) {
				r = refuseJob(RefusedDuplicate, "%q is being moved from or to %s in plan %d", other.Name, s.From, other.ID.Job)
			}
			return r.Refusal == NotRefused
		})
	}
	return r
}

// moveUses reports whether a server is a move's source or target. Before Version6, that ignores failovers.
func (m *Machine) moveUses(move Move, server mbox.Server) bool {
	from, to := m.currentName(move.From), m.currentName(move.To)
	if m.clusterVersion >= Version6 {
		from, to = moveEnd(from, m.clusterVersion, m.backends.rows.Get), moveEnd(to, m.clusterVersion, m.backends.rows.Get)
	}
	return from == server || to == server
}

// SwitchOver points all records of a backend to its replica, and makes the backend the replica, in one step. The worker has
// found both equal. That still holds only if the users have been held ever since, so the command is refused
// (RefusedChanged) unless the same attempt still holds them and no record has changed after Index.
type SwitchOver struct {
	Item    ItemID
	Attempt uint32
	Index   uint64
}

const kindSwitchOver kind = 85

func (SwitchOver) kind() kind { return kindSwitchOver }

func appendSwitchOver(dst []byte, c SwitchOver) []byte {
	return appendUint(appendUints(dst, c.Item.Job, c.Item.N, c.Attempt), c.Index)
}

func readSwitchOver(r *reader) SwitchOver {
	return SwitchOver{ItemID{r.uint32(), r.uint32()}, r.uint32(), r.uint()}
}

func (m *Machine) switchOver(c SwitchOver) Result {
	it, _ := m.jobItems.get(c.Item.key())
	s, _ := it.Switchover()
	if !s.Held || it.Attempts != c.Attempt {
		return Result{Refusal: RefusedChanged, Detail: "the users are no longer held"}
	}
	from, registered := m.backends.get(s.From)
	to, _ := m.backends.get(s.To)
	switch {
	case from.Standby() || to.Fence != Unfenced || to.ReplicaOf != s.From:
		return Result{Refusal: RefusedChanged, Detail: fmt.Sprintf("%s is no longer the replica of %s, or one of them is fenced", s.To, s.From)}
	case !registered && m.backends.len() >= maxBackends:
		return Result{Refusal: RefusedFull, Detail: "too many backends"}
	}
	if why := m.unsettled(s.From, c.Index); why != "" {
		return Result{Refusal: RefusedChanged, Detail: why}
	}
	from.Name, from.ReplicaOf, from.Index = s.From, s.To, m.index
	to.ReplicaOf, to.Index = "", m.index
	to.Drain, to.Weight, to.Pending = from.Drain, from.Weight, false
	to.Sync, to.Policy = from.Sync, from.Policy
	m.setBackend(from)
	m.setBackend(to)
	m.alignProtections()
	m.relocateMailboxes(s.From, s.To)
	m.relocateRegisters(s.From, s.To)
	return Result{}
}

// unsettled names a mailbox of a server that its replica may not have in its present state, or returns "".
func (m *Machine) unsettled(server mbox.Server, index uint64) (why string) {
	m.holds.rows.Scan(func(n mbox.Name, h *Hold) bool {
		// The map does not know the target of an XFER by hand.
		if h.Transfer && (h.Location.Server() == server || !h.SessionGone && m.moveTarget(n) == "") {
			why = fmt.Sprintf("%s is being transferred with XFER", n)
		}
		return why == ""
	})
	m.mail.tree.Scan(func(it item) bool {
		if it.index > index && it.count.Server == server {
			why = fmt.Sprintf("%s was changed while the users were held", it.name)
		}
		return why == ""
	})
	return why
}
