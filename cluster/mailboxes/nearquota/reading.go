package nearquota

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

const (
	maxListed    = 200
	scanAfter    = 15 * time.Minute
	recheckAfter = 10 * time.Second
)

// tally keeps the fullest of the quotas that are nearly full, and counts the rest.
type tally struct {
	users   []admin.InboxQuota
	omitted int
	refused error // for one of the quotas that Cyrus could not read
}

func (t *tally) add(q admin.InboxQuota) {
	if !q.NearlyFull() {
		return
	}

	i, _ := slices.BinarySearchFunc(t.users, q, func(a, b admin.InboxQuota) int {
		return cmp.Or(cmp.Compare(b.Percent(), a.Percent()), cmp.Compare(a.Root, b.Root))
	})
	t.users = slices.Insert(t.users, i, q)
	if len(t.users) > maxListed {
		t.users, t.omitted = t.users[:maxListed], t.omitted+1
	}
}

// reading is what is known about one backend.
type reading struct {
	tally
	scanned, tried time.Time
	running        bool
	err            error // of the last try
}

func (r reading) due(now time.Time) bool {
	wait := recheckAfter
	if r.err != nil {
		wait = scanAfter // the backend may be overloaded
	}
	return !r.running && now.Sub(r.tried) >= wait
}

func (r reading) scanDue(now time.Time) bool { return now.Sub(r.scanned) >= scanAfter }

// after applies the result of a scan or a recheck. A failure keeps the earlier list.
func (r reading) after(now time.Time, scan bool, found tally, err error) reading {
	r.running, r.tried, r.err = false, now, err
	switch {
	case err != nil:
	case scan:
		r.tally, r.scanned = found, now
	default:
		r.users, r.refused = found.users, cmp.Or(r.refused, found.refused)
	}
	return r
}

func summarize(readings map[mbox.Server]reading) admin.NearQuota {
	all, scans := tally{users: []admin.InboxQuota{}}, []admin.QuotaScan{}
	for _, server := range slices.Sorted(maps.Keys(readings)) {
		r := readings[server]
		all.omitted += r.omitted
		for _, u := range r.users {
			all.add(u)
		}

		scan := admin.QuotaScan{Server: string(server), Finished: r.scanned, Running: r.running}
		if err := cmp.Or(r.err, r.refused); err != nil {
			scan.Error = err.Error()
		}
		scans = append(scans, scan)
	}
	return admin.NearQuota{Users: all.users, Count: len(all.users) + all.omitted, Backends: scans}
}
