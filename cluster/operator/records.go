package operator

import (
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

// Lists are cut at so many rows: they are for people.
const maxRows = 10000

// Reservations lists the reserved names of this node's copy.
func (o *Operator) Reservations() []admin.Reservation {
	v := o.node.State()
	rows := []admin.Reservation{}
	v.Holds(func(h fsm.Hold) bool {
		rows = append(rows, reservationOf(v, h))
		return len(rows) < maxRows
	})
	return rows
}

func reservationOf(v *fsm.View, h fsm.Hold) admin.Reservation {
	return admin.Reservation{
		Name: string(h.Name), Transfer: h.Transfer, Session: h.Session,
		AgeSeconds: int64(v.Clock()-min(h.Since, v.Clock())) / 1000,
		Location:   string(h.Location), SessionGone: h.SessionGone, SourceDropped: h.SourceDropped,
	}
}

// Conflicts lists the names that one server holds and another claimed.
func (o *Operator) Conflicts() []admin.Conflict {
	rows := []admin.Conflict{}
	o.node.State().Conflicts(func(c fsm.Conflict) bool {
		rows = append(rows, conflictOf(c))
		return len(rows) < maxRows
	})
	return rows
}

// ConflictsBetween lists all names that one of two servers holds and the other claims.
func (o *Operator) ConflictsBetween(a, b mbox.Server) []admin.Conflict {
	rows := []admin.Conflict{}
	for c := range o.node.State().Conflicts {
		if c.Holder == a && c.Claimant == b || c.Holder == b && c.Claimant == a {
			rows = append(rows, conflictOf(c))
		}
	}
	return rows
}

func conflictOf(c fsm.Conflict) admin.Conflict {
	return admin.Conflict{
		Name: string(c.Name), Holder: string(c.Holder), Claimant: string(c.Claimant), Claim: string(c.Claim),
		Count: c.Count, Last: time.Unix(c.At, 0).UTC(), Identity: c.Identity, Peer: c.Peer,
	}
}

// History returns what is remembered of a name, oldest first.
func (o *Operator) History(name mbox.Name) []admin.Event {
	rows := []admin.Event{}
	o.node.State().History(name, func(e fsm.Event) bool {
		rows = append(rows, admin.Event{
			Index: e.Index, At: time.Unix(e.At, 0).UTC(), Kind: e.Kind.String(), Name: string(e.Name),
			Location: string(e.Location), Old: string(e.Old), Identity: e.Identity, Peer: e.Peer, Session: e.Session,
		})
		return len(rows) < maxRows
	})
	return rows
}
