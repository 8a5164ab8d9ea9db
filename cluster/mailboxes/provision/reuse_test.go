package provision

import (
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

func TestFreedNameChangesHands(t *testing.T) {
	m, index := fsm.New(), uint64(0)
	apply := func(clock uint64, c fsm.Command) {
		index++
		if _, err := m.Apply(index, fsm.AppendBatch(nil, clock, []fsm.Envelope{{Command: c}})); err != nil {
			t.Fatal(err)
		}
	}
	want := func(req CreateRequest, changes bool) {
		t.Helper()
		if got := (directory{View: m.View()}).changesHands(req); got != changes {
			t.Errorf("%+v: got %t", req, got)
		}
	}

	apply(0, fsm.SetClusterVersion{Version: fsm.Version6})
	for name, session := range map[mbox.Name]string{"user.deleted": "s", "user.lost": mbox.RepairSession + "c1"} {
		by := mbox.Session{ID: session, Servers: []mbox.Server{"be1"}}
		apply(0, fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Activate, Name: name, Location: "be1!p", ACL: "jane\tlr\t", By: by}})
		apply(0, fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Delete, Name: name, By: by}})
	}
	want(CreateRequest{Name: "user.deleted"}, true)
	want(CreateRequest{Name: "user.deleted", SameUser: true}, false)
	want(CreateRequest{Name: "user.lost"}, false)
	want(CreateRequest{Name: "user.lost", ReuseName: true}, true)
	want(CreateRequest{Name: "user.new", ReuseName: true}, false)

	apply(uint64(365*24*time.Hour/time.Millisecond), fsm.Tick{})
	if _, kept := m.View().Tombstone("user.deleted"); kept {
		t.Fatal("the tombstone has not expired")
	}
	want(CreateRequest{Name: "user.deleted"}, true)
}
