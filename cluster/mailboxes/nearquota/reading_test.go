package nearquota

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

// upTo has one user at each percentage.
func upTo(percent int64) (t tally) {
	for used := range percent + 1 {
		t.add(admin.InboxQuota{UserQuota: admin.UserQuota{Root: fmt.Sprint("user.u", used), Used: used, Limit: 100}})
	}
	return t
}

func TestFullestAreListedAndAllAreCounted(t *testing.T) {
	got := summarize(map[mbox.Server]reading{"be1": {tally: upTo(99)}, "be2": {tally: upTo(389)}})
	if got.Count != 310 || len(got.Users) != maxListed || got.Users[0].Used != 389 || got.Users[maxListed-1].Used != 190 {
		t.Errorf("got %+v", got)
	}
}

func TestRequestsDoNotMultiplyReadings(t *testing.T) {
	for failure, want := range map[error][2]int{nil: {4, 356}, errors.New("down"): {4, 0}} {
		var r reading
		count, start := map[bool]int{}, time.Now()
		for now := start; now.Sub(start) < time.Hour; now = now.Add(time.Second) {
			if r.due(now) {
				count[r.scanDue(now)]++
				r = r.after(now, r.scanDue(now), tally{}, failure)
			}
		}
		if got := [2]int{count[true], count[false]}; got != want {
			t.Errorf("error %v: %v scans and rechecks in an hour, want %v", failure, got, want)
		}
	}
	if (reading{running: true}).due(time.Now()) {
		t.Error("a backend is read twice at once")
	}
}

func TestFailureKeepsTheList(t *testing.T) {
	now := time.Now()
	r := reading{}.after(now, true, upTo(90), nil).after(now.Add(time.Hour), true, tally{}, errors.New("down"))
	got := summarize(map[mbox.Server]reading{"be1": r})
	if got.Count != 1 || got.Backends[0].Error != "down" || !got.Backends[0].Finished.Equal(now) {
		t.Errorf("got %+v", got)
	}
}
