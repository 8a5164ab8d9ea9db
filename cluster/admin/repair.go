package admin

import (
	"context"
	"net/http"
	"time"
)

// Things that an operator can do to one record by hand.
const (
	DoResolve = "resolve" // give a contested or moving name to Holder, and clear the claims of others
	DoRelease = "release" // end a reservation: a new name becomes free, a moving one goes back to its source
	DoRestore = "restore" // bring a deleted record back
	DoRemove  = "remove"  // take a record out of the map
	DoDismiss = "dismiss" // a name in the list of cut renames was meant to be deleted
)

// RepairRequest asks for one of them.
type RepairRequest struct {
	Do     string `json:"do"`
	Name   string `json:"name"`
	Holder string `json:"holder,omitempty"` // of DoResolve: a server
	Force  bool   `json:"force,omitempty"`
	// Apply does it; without, the answer only says what would be done. Index must then be that of the
	// plan: a record that has changed since is left alone.
	Apply bool   `json:"apply,omitempty"`
	Index uint64 `json:"index,omitempty"`
	By    string `json:"by,omitempty"` // who, for the history
	// Fingerprint is that of the plan, if it has one. It also covers claims, which do not change the record's index.
	Fingerprint string `json:"fingerprint,omitempty"`
}

// Applying returns the request that applies a plan, on condition that it is still current.
func (r RepairRequest) Applying(p RepairPlan) RepairRequest {
	r.Apply, r.Index, r.Fingerprint = true, p.Index, p.Fingerprint
	return r
}

// RepairPlan is what is, or would be, done to a record.
type RepairPlan struct {
	Name    string     `json:"name"`
	Index   uint64     `json:"index"`            // of the record that the plan is about
	Before  *Mailbox   `json:"before,omitempty"` // nil: absent
	After   *Mailbox   `json:"after,omitempty"`
	Claims  []Conflict `json:"claims,omitempty"` // that the plan clears
	Plan    string     `json:"plan"`             // a sentence
	Applied bool       `json:"applied"`
	// Fingerprint identifies the plan. Older nodes have none.
	Fingerprint string `json:"fingerprint,omitempty"`
}

// Detail is everything that is known about one name: the fields of its record, if there is one, and more.
type Detail struct {
	*Mailbox
	Claims    []Conflict   `json:"claims,omitempty"`
	Hold      *Reservation `json:"reservation,omitempty"`
	Tombstone *Tombstone   `json:"tombstone,omitempty"`
	CutRename bool         `json:"cut_rename,omitempty"`
	// Deleted are the latest copies that Cyrus has kept of the mailbox and of those below it, newest first.
	Deleted []DeletedCopy `json:"deleted_copies,omitempty"`
	// Spelling is how to write the name in a command or request, if it is also a user's login name.
	Spelling string `json:"spelling,omitempty"`
	// The record last changed between these times, which are normally an hour apart. Either may be unknown.
	ChangedAfter  time.Time `json:"changed_after,omitzero"`
	ChangedBefore time.Time `json:"changed_before,omitzero"`
}

// DeletedCopy is a mailbox that Cyrus's delayed deletion has kept.
type DeletedCopy struct {
	Name     string    `json:"name"`
	Original string    `json:"original"`
	Server   string    `json:"server"`
	At       time.Time `json:"at"`
}

// Tombstone is what is remembered of a deleted record.
type Tombstone struct {
	Mailbox
	Deleted time.Time `json:"deleted"`
}

// Repairer is what the handler needs of a node for repairs.
type Repairer interface {
	Repair(context.Context, RepairRequest) (RepairPlan, error)
	Detail(name string) Detail
}

func (h handler) detail(ctx context.Context, r *http.Request, _ None) (Detail, error) {
	if r.URL.Query().Has("consistent") {
		if _, err := h.node.Barrier(ctx); err != nil {
			return Detail{}, err
		}
	}
	return h.node.Detail(r.PathValue("name")), nil
}

// Repair calls RepairRecord, for code that works on a Client and on a node alike.
func (c *Client) Repair(ctx context.Context, req RepairRequest) (RepairPlan, error) {
	return RepairRecord.Call(ctx, c, req)
}
