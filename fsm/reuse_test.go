package fsm

import (
	"fmt"
	"testing"

	"murder/internal/mbox"
)

const reusedInbox = "user.pat"

type reuseRig struct{ *rig }

func newReuseRig(t *testing.T, version uint32) reuseRig {
	r := reuseRig{newBackendRig(t)}
	r.do(SetClusterVersion{version})
	r.do(SetSetting{Key: SettingChecked, Value: "1"})
	r.create()
	return r
}

func (r reuseRig) create() {
	r.write(reserve(reusedInbox, "a.example!p", by("1", srvA)))
	r.write(activate(reusedInbox, "a.example!p", acl, by("1", srvA)))
}

func (r reuseRig) set(state ReuseState, uniqueID string) Reuse {
	row, _ := r.m.View().Reuse(reusedInbox)
	row.State, row.ID.UniqueID = state, uniqueID
	r.do(UpdateReuses{[]Reuse{row}})
	return row
}

func (r reuseRig) want(state ReuseState, uniqueID string, blocked bool) {
	r.t.Helper()
	v := restored(r.t, r.m).View()
	row, _ := v.Reuse(reusedInbox)
	if row.State != state || row.ID.UniqueID != uniqueID || v.OwnerInDoubt(reusedInbox+".Sent") != blocked || v.OwnerInDoubt(reusedInbox+"rick") {
		r.t.Errorf("got %+v, want %q with ID %q, blocked: %v", row, state, uniqueID, blocked)
	}
}

func TestReusedName(t *testing.T) {
	r := newReuseRig(t, Version6)
	r.want("", "", false)

	r.write(remove(reusedInbox, by("2", srvA)))
	r.want(ReuseVacant, "", false)
	r.create()
	r.want(ReuseNew, "", false)

	outdated := r.set(ReuseVerified, "second")
	r.set(ReuseUnverified, "second")
	r.do(UpdateReuses{[]Reuse{outdated}})
	r.want(ReuseUnverified, "second", true)

	r.do(SetSetting{Key: SettingChecked})
	r.want(ReuseUnverified, "second", false)

	r.set(ReuseReplaced, "second")
	r.write(activate(reusedInbox, "a.example!p", "anyone\tlr\t", by("3", srvA)))
	r.want(ReuseReplaced, "second", true)

	r.create() // after a deletion that Cyrus has not reported
	r.want(ReuseNew, "", false)
}

func TestAnotherCopyOfAnInboxIsVerified(t *testing.T) {
	r := newReuseRig(t, Version6)
	r.create()

	r.set(ReuseVerified, "second")
	r.write(remove(reusedInbox, by("2", srvA)))
	r.write(activate(reusedInbox, "a.example!p", acl, by("3", srvA)))
	r.want(ReuseUnverified, "second", true)

	r.set(ReuseVerified, "second")
	takeover := activate(reusedInbox, "b.example!p", acl, by("4", srvB))
	takeover.By.Flags = mbox.Takeover
	r.write(takeover)
	r.want(ReuseUnverified, "second", true)

	r.m.inboxFailedOver(mbox.Entry{Name: reusedInbox, Missing: true})
	if row, _ := r.m.reuses.get(reusedInbox); row.State != ReuseUnverified {
		t.Errorf("after a return: %+v", row)
	}
}

func TestInboxIDMatches(t *testing.T) {
	for found, want := range map[InboxID]bool{{"a", 5}: true, {"a", 6}: true, {"a", 4}: false, {"b", 5}: false} {
		if got := (InboxID{"a", 5}).Matches(found); got != want {
			t.Errorf("%v: got %v", found, got)
		}
	}
}

func TestReusesNeedVersion6(t *testing.T) {
	r := newReuseRig(t, Version5)
	r.write(remove(reusedInbox, by("2", srvA)))
	r.create()
	r.create()
	r.want("", "", false)
}

func TestReusesAreBounded(t *testing.T) {
	r := newReuseRig(t, Version6)
	r.m.trackReuse("user.blocked", ReuseReplaced, InboxID{"a", 1})
	r.m.trackReuse("user.active", ReuseVerified, InboxID{"b", 1})
	for i := range maxReuses {
		r.m.trackReuse(mbox.Name(fmt.Sprint("user.gone", i)), ReuseVacant, InboxID{})
	}
	if _, kept := r.m.reuses.get("user.active"); !kept || r.m.reuses.len() != maxReuses {
		t.Errorf("%d rows; the one in use was kept: %v", r.m.reuses.len(), kept)
	}

	r.m.clock += reuseTime
	r.m.dropAged()
	if _, kept := r.m.reuses.get("user.blocked"); !kept || r.m.reuses.len() != 1 || r.m.reuseStates.Len() != 1 {
		t.Errorf("%d rows after their time; the replaced one was kept: %v", r.m.reuses.len(), kept)
	}
}
