package operator

import (
	"cmp"
	"slices"

	"murder/cluster/admin"
)

// usersNotice are the kinds of problems that always stop logins or mail. Any other problem can wait until working
// hours, unless its source says otherwise.
var usersNotice = []string{"backend", "missing", "spool", "transfer", "stalled", "replaced", "unverified"}

// rank gives every finding an urgency, and sorts the most urgent first.
func rank(list []admin.Finding) {
	for i := range list {
		list[i].Urgency = urgencyOf(list[i])
	}
	order := []string{admin.UrgencyNow, admin.UrgencyToday, admin.UrgencyNote}
	slices.SortStableFunc(list, func(a, b admin.Finding) int {
		return cmp.Compare(slices.Index(order, a.Urgency), slices.Index(order, b.Urgency))
	})
}

func urgencyOf(f admin.Finding) string {
	switch {
	case f.Urgency != "":
		return f.Urgency
	case f.Level != admin.LevelProblem:
		return admin.UrgencyNote
	case slices.Contains(usersNotice, f.Kind):
		return admin.UrgencyNow
	}
	return admin.UrgencyToday
}

// urgent marks the latest finding as one that users notice.
func (f *finder) urgent() { f.list[len(f.list)-1].Urgency = admin.UrgencyNow }
