package provision

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/cluster/admin/names"
	"murder/cluster/consensus/lineage"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// settingErased has the person of a name's last erasure. Without it, a repeated command would go on to the name's earlier user.
const settingErased = "name-erased/"

// person is a user, whatever names they have had.
type person struct {
	Identity string `json:"id"` // of the inbox
	// Held has a moment at which they had each name. It is empty in the record of a finished erasure.
	Held map[mbox.Name]lineage.Moment `json:"held,omitempty"`
}

func (p person) uniqueID() string {
	id, _, _ := strings.CutLast(p.Identity, "/")
	return id
}

// note keeps the first moment that it is given for a name.
func (p person) note(name mbox.Name, at lineage.Moment) bool {
	_, known := p.Held[name]
	if !known {
		p.Held[name] = at
	}
	return !known
}

func timeOnly(t time.Time) lineage.Moment { return lineage.Moment{Index: math.MaxUint64, Time: t} }

// arrivals returns when the mailbox that had a name at a moment took it, and when the next one did. Either is zero if the
// history lacks it. An undelete does not count.
func (d directory) arrivals(name mbox.Name, held lineage.Moment) (own, next lineage.Arrival) {
	for _, a := range lineage.Arrivals(d.View, name) {
		c, _ := names.AsCopy(d.ns, a.From)
		switch {
		case c.Original == name:
		case a.After(held):
			return own, a
		default:
			own = a
		}
	}
	return own, next
}

// noteRenames adds the names that the history shows before one.
func (d directory) noteRenames(p person, name mbox.Name) {
	own, _ := d.arrivals(name, p.Held[name])
	if own.From.IsInbox() && p.note(own.From, own.Moment) {
		d.noteRenames(p, own.From)
	}
}

type period struct{ from, until time.Time }

// tenure returns the period in which a person had a name. others are the deletions of other inboxes of that name. Where the
// history has no arrival, changeTimeout allows for the time that the deletion of all folders takes. Times are whole seconds,
// and one that is shared with another user counts as theirs.
func (d directory) tenure(held lineage.Moment, name mbox.Name, others []time.Time) period {
	own, next := d.arrivals(name, held)
	starts, ends := []time.Time{own.Time}, []time.Time{held.Time.Add(changeTimeout)}
	if !next.Time.IsZero() {
		ends = append(ends, next.Time.Add(-time.Second))
	}

	for _, deleted := range others {
		switch {
		case deleted.After(held.Time):
			ends = append(ends, deleted.Add(-time.Second))
		case deleted.After(own.Time):
			starts = append(starts, slices.MinFunc([]time.Time{deleted.Add(changeTimeout), held.Time}, time.Time.Compare))
		default:
			starts = append(starts, deleted.Add(time.Second))
		}
	}
	return period{slices.MaxFunc(starts, time.Time.Compare), slices.MinFunc(ends, time.Time.Compare)}
}

// owns reports whether a deleted folder is the person's. Cyrus records only the name and the time of the deletion. For the test
// of the UIDVALIDITY, see undelete.checkSameOwner.
func (p person) owns(f cyrusadmin.Folder, c names.Copy, tenure period) bool {
	if c.Original.IsInbox() {
		return f.Identity() == p.Identity
	}

	_, validity, _ := strings.CutLast(p.Identity, "/")
	created, _ := strconv.ParseInt(validity, 10, 64) // 0 excludes nothing
	isOlder := c.At.Unix() <= created && int64(f.UIDValidity) < created
	return !isOlder && !c.At.Before(tenure.from) && !c.At.After(tenure.until)
}

// isProtected reports whether the cluster keeps a deleted folder, because it may be another person's only copy: see
// cyrussync.SetAside and reconcile.neverPurge.
func (d directory) isProtected(f cyrusadmin.Folder) bool {
	return cyrussync.IsSetAside(d.ns, f.Name) ||
		slices.Contains(f.Annotations(), cyrusadmin.Annotation{Entry: "/vendor/cmu/cyrus-imapd/delete", Value: "0"})
}
