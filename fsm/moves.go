package fsm

import (
	"strings"

	"murder/internal/mbox"
)

// A move is a job item that takes a user, or one shared mailbox, to another backend. Package cluster/moves/move runs it. This
// file has what every node must know about it: which names it covers, and whether access to them is held.

// The steps of a move, as stored in ItemReport.Step. A move that has not started has none.
const (
	MoveCopying   = "copying"
	MoveHolding   = "holding"
	MoveSwitching = "switching"
	MoveChecking  = "checking"
)

const (
	moveFrom = "from:"
	moveTo   = "to:"
)

// MoveResources returns the resources that make a job item a move. The item's name must be the user's inbox, or the
// shared mailbox.
func MoveResources(from, to mbox.Server) []string {
	return []string{moveFrom + string(from), moveTo + string(to)}
}

// Move is what a job item says about a move.
type Move struct {
	ID       ItemID
	Name     mbox.Name // the inbox, or the shared mailbox
	From, To mbox.Server
	Step     string
	// Started is set once a worker has had the move. From then on the target may have a copy.
	Started bool
	// Held is set while frontends must keep clients and deliveries away from the source. A hold ends with the worker's
	// lease, unless the transfer may have begun: then it lasts until another worker knows the result.
	Held bool
}

// Move returns the item as a move, with the servernames that it was submitted with.
func (it JobItem) Move() (Move, bool) {
	if len(it.Resources) != 2 {
		return Move{}, false
	}
	from, isFrom := strings.CutPrefix(it.Resources[0], moveFrom)
	to, isTo := strings.CutPrefix(it.Resources[1], moveTo)
	holds := it.Step == MoveHolding || it.Step == MoveSwitching || it.Step == MoveChecking
	return Move{ID: it.ID, Name: mbox.Name(it.Name), From: mbox.Server(from), To: mbox.Server(to), Step: it.Step,
		Started: it.Attempts > 0, Held: holds && (it.State == ItemRunning || it.lane() == lanePinned)}, isFrom && isTo
}

// MoveRoot returns the name under which a mailbox moves: its owner's inbox, also for a deleted folder, or else itself.
func MoveRoot(n mbox.Name) mbox.Name {
	_, local := n.Split()
	domain := n[:len(n)-len(local)]
	if user, ok := local.User(); ok {
		return n[:len(domain)+len("user.")+len(user)]
	}
	// Cyrus: mboxname.c, a deleted mailbox is PREFIX.name.TIME with eight hex digits. The prefix is configurable.
	_, rest, _ := strings.Cut(string(local), ".")
	last := strings.LastIndexByte(rest, '.')
	if stamp := rest[last+1:]; last > 0 && len(stamp) == 8 && strings.Trim(stamp, "0123456789ABCDEF") == "" {
		if user, ok := mbox.Name(rest[:last]).User(); ok {
			return domain + "user." + mbox.Name(user)
		}
	}
	return n
}

func (x jobIndexes) move(n mbox.Name, current func(mbox.Server) mbox.Server) (Move, bool) {
	if x.names.Len() == 0 {
		return Move{}, false
	}
	it, ok := x.named(string(MoveRoot(n)))
	if !ok {
		return Move{}, false
	}
	m, ok := it.Move()
	m.From, m.To = current(m.From), current(m.To)
	return m, ok
}

// MoveOf returns the waiting, running or failed move that covers a mailbox name, whether or not the mailbox exists.
func (v *View) MoveOf(n mbox.Name) (Move, bool) { return v.jobIndexes.move(n, v.CurrentName) }

// MoveState reports whether an open move or switchover covers a name, and whether it holds it.
func (v *View) MoveState(n mbox.Name) (open, held bool) {
	if m, open := v.MoveOf(n); open {
		return true, m.Held
	}
	return v.switchoverState(n)
}

// MoveTarget returns the backend that may have an open move's copy of a mailbox, or "".
func (v *View) MoveTarget(n mbox.Name) mbox.Server {
	return copyHolder(copyAt(v.MoveOf(n)), v.clusterVersion, v.backends.Get)
}

// HeldMoves walks the moves that hold their names.
func (v *View) HeldMoves(yield func(Move) bool) {
	v.jobIndexes.active(func(it *JobItem) bool {
		m, ok := it.Move()
		m.From, m.To = v.CurrentName(m.From), v.CurrentName(m.To)
		return !ok || !m.Held || yield(m)
	})
}

func (m *Machine) moveTarget(n mbox.Name) mbox.Server {
	return copyHolder(copyAt(m.jobIndexes.move(n, m.currentName)), m.clusterVersion, m.backends.rows.Get)
}

func (m *Machine) currentName(server mbox.Server) mbox.Server {
	if name, ok := m.backendNames.Get(backendKey(keyFormerName, server)); ok {
		return name
	}
	return server
}

func copyAt(m Move, open bool) mbox.Server {
	if open && m.Started {
		return m.To
	}
	return ""
}
