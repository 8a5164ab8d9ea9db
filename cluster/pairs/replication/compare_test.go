package replication

import (
	"strings"
	"testing"
	"time"

	"murder/cluster/pairs/diff"
	"murder/cluster/pairs/supervisor"
	"murder/internal/mbox"
)

func position(id string, lastUID uint32, modSeq uint64, validity uint32) diff.Position {
	return diff.Position{Identity: id, UniqueID: id, LastUID: lastUID, ModSeq: modSeq, Validity: validity}
}

// countWithoutGaps is countMessages for mailboxes that have a message for each UID.
func countWithoutGaps(d differences) {
	for name, entry := range d {
		entry.count = int(entry.latest.LastUID)
		d[name] = entry
	}
}

func TestUIDGapsAreNoMessages(t *testing.T) {
	for replica, want := range map[diff.Position]int{{}: 7, position("a", 50, 1, 1): 7, position("a", 700150, 1, 1): 3} {
		d := difference{latest: position("a", 700153, 2, 1), replica: replica, count: 7}
		if got := d.missing(); got != want {
			t.Errorf("with %+v, %d messages are missing, want %d", replica, got, want)
		}
	}
}

func TestDifferences(t *testing.T) {
	d, at := differences{}, func(second int) time.Time { return time.Unix(1700000000+int64(second), 0) }
	jane := supervisor.Names{Count: 1, First: "user.jane", Example: "user.jane"}
	for _, step := range []struct {
		what             string
		second, marked   int
		backend, replica diff.Position
		want             comparison
	}{
		{"equal", 0, 0, position("a", 5, 9, 1), position("a", 5, 9, 1), comparison{}},
		{"the replica was read later", 2, 1, position("a", 5, 9, 1), position("a", 6, 10, 1), comparison{}},
		{"and again", 4, 3, position("a", 6, 10, 1), position("a", 7, 11, 1), comparison{}},
		{"a delivery", 6, 5, position("a", 8, 12, 1), position("a", 7, 11, 1), comparison{users: 1, messages: 1, oldest: at(6)}},
		{"steady writes", 8, 7, position("a", 10, 14, 1), position("a", 9, 13, 1), comparison{users: 1, messages: 1, oldest: at(8)}},
		{"replication stops", 66, 7, position("a", 13, 17, 1), position("a", 9, 13, 1), comparison{users: 1, messages: 4, oldest: at(8)}},
		{"the log was deleted", 68, 67, position("a", 13, 17, 1), position("a", 9, 13, 1), comparison{users: 1, messages: 4, oldest: at(8), diverged: jane}},
		{"only flags are left", 70, 69, position("a", 13, 18, 1), position("a", 13, 17, 1), comparison{users: 1, oldest: at(70)}},
		{"caught up", 72, 71, position("a", 13, 18, 1), position("a", 13, 18, 1), comparison{}},
		{"the name has a new owner", 74, 73, position("b", 1, 2, 1), position("a", 13, 18, 1), comparison{users: 1, messages: 1, oldest: at(74)}},
		{"the replica keeps the old one", 76, 75, position("b", 1, 2, 1), position("a", 13, 18, 1), comparison{users: 1, messages: 1, oldest: at(74), diverged: jane}},
		{"the backend was restored", 78, 77, position("a", 9, 13, 1), position("a", 13, 18, 1), comparison{}},
		{"and stays behind", 80, 79, position("a", 9, 13, 1), position("a", 13, 18, 1), comparison{ahead: jane}},
		{"equal again", 80, 79, position("a", 13, 18, 1), position("a", 13, 18, 1), comparison{}},
		{"restored to an earlier owner", 80, 79, position("a", 13, 18, 1), position("b", 1, 2, 2), comparison{}},
		{"who stays", 82, 79, position("a", 13, 18, 1), position("b", 1, 2, 2), comparison{ahead: jane}},
		{"deleted on both", 82, 81, diff.Position{}, diff.Position{}, comparison{}},
		{"a deletion is under way", 84, 83, diff.Position{}, position("c", 1, 2, 1), comparison{}},
		{"it is late", 86, 83, diff.Position{}, position("c", 1, 2, 1), comparison{}},
		{"it never arrives", 88, 87, diff.Position{}, position("c", 1, 2, 1), comparison{ahead: jane}},
	} {
		d.observe("user.jane", step.backend, step.replica, at(step.second), at(step.marked))
		countWithoutGaps(d)
		if got := d.sum(func(mbox.Name) bool { return false }); got != step.want {
			t.Errorf("%s: %+v, want %+v", step.what, got, step.want)
		}
	}
	d.observe("user.kim", position("k", 2, 3, 1), diff.Position{}, at(90), at(89))
	d.observe("user.kim.Sent", position("s", 1, 2, 1), diff.Position{}, at(90), at(89))
	countWithoutGaps(d)
	if got, want := d.sum(func(mbox.Name) bool { return true }), (comparison{users: 1, messages: 3, oldest: at(90), stale: jane}); got != want {
		t.Errorf("a user whom the replica lacks, and one who has moved away: %+v, want %+v", got, want)
	}
}

func TestLagText(t *testing.T) {
	at := time.Unix(1700000000, 0)
	for want, lag := range map[string]supervisor.Lag{
		"behind by an unknown amount":                                         {Measured: at, Complete: true},
		"at most 3s behind":                                                   {Reached: at, Seconds: 3},
		"at most 1m0s behind, lacking at least 1 message of 1 user":           {Reached: at, Seconds: 60, Users: 1, Messages: 1},
		"at most 1m0s behind, lacking at least 5 messages of 2 users":         {Reached: at, Seconds: 60, Users: 2, Messages: 5},
		"behind by an unknown amount, lacking at least 5 messages of 2 users": {Reached: at, Users: 2, Messages: 5, Diverged: supervisor.Names{Count: 2}},
		"at most 1s behind, and ahead in 4 mailboxes":                         {Reached: at, Seconds: 1, Ahead: supervisor.Names{Count: 4}},
	} {
		if got := lag.String(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestReusedNames(t *testing.T) {
	d, at := differences{}, time.Unix(1700000000, 0)
	earlier, later := position("a", 5, 9, 1), position("b", 1, 2, 2)
	d.observe("user.reused", later, earlier, at, at)
	d.observe("user.reused.Work", later, earlier, at, at)
	d.observe("user.owner.Work", later, earlier, at, at)
	d.observe("user.restored", earlier, later, at, at)
	d.observe("user.unused", later, position("a", 0, 1, 1), at, at)
	d.observe("user.recent", later, earlier, at.Add(time.Minute), at)
	if got, want := d.reused(at.Add(time.Second)), (supervisor.Names{Count: 2, First: "user.owner, user.reused", Example: "user.owner"}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	reused := supervisor.Names{Count: 1, First: "user.reused", Example: "user.reused"}
	for _, lag := range []supervisor.Lag{{Reused: reused}, {Reused: reused, BackendError: "refused"}, {Reused: reused, ReplicaError: "refused"}} {
		list := Findings(Situation{Backend: "be1", Replica: "be2", Lag: &lag})
		if advised := strings.Contains(list[len(list)-1].Detail, "user.reused"); advised != (lag.BackendError+lag.ReplicaError == "") {
			t.Errorf("%+v: %+v", lag, list)
		}
	}
}

func TestNoCopyIsAdvisedToAReplicaThatIsAhead(t *testing.T) {
	ahead := supervisor.Names{Count: 1, First: "user.ann.Work", Example: "user.ann.Work"}
	for _, lag := range []supervisor.Lag{{Ahead: ahead, Diverged: supervisor.Names{Count: 1, First: "user.ann.Lists", Example: "user.ann.Lists"}}, {Ahead: ahead, Seconds: 3600}} {
		list := Findings(Situation{Backend: "be1", Replica: "be2", Lag: &lag})
		if len(list) != 2 || !strings.Contains(list[1].Detail, "is ahead") || strings.Contains(list[0].Next, "sync_client") {
			t.Errorf("%+v: %+v", lag, list)
		}
	}
}
