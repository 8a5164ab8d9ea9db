package lineage

import (
	"slices"
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

func TestReusedInboxes(t *testing.T) {
	s := newSite(t)
	for _, name := range []mbox.Name{"user.early", "user.deleted", "user.renamed", "user.reconstructed", "user.lost", "shared"} {
		s.create(name)
	}
	s.session("b1", remove("user.early"), remove("user.deleted"), remove("shared"))
	s.create("user.early")
	s.rename("user.renamed", "user.other")
	lost, _ := s.View().Get("user.lost")
	s.apply(fsm.Envelope{Command: fsm.CommandFor(mbox.Write{Kind: mbox.Remove, Name: lost.Name, IfIndex: lost.Index,
		By: mbox.Session{ID: mbox.ReconcileSession + "1"}}, 0)})

	before := s.View()
	for _, name := range []mbox.Name{"user.deleted", "user.renamed", "user.reconstructed", "user.lost", "shared", "user.new", "user.repaired"} {
		s.create(name)
	}
	s.session("b1", remove("user.repaired")) // a rename that fails
	s.session("b1", activate("user.repaired"))

	if got, want := ReusedInboxes(before, s.View()), []mbox.Name{"user.renamed", "user.deleted"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Forgetting a dead backend's mailboxes can itself overflow the history.
func TestLostInboxIsNotReusedAfterOverflow(t *testing.T) {
	s := newSite(t)
	s.create("user.lost")
	s.create("user.deleted")
	lost, _ := s.View().Get("user.lost")
	s.apply(fsm.Envelope{Command: fsm.CommandFor(mbox.Write{Kind: mbox.Remove, Name: lost.Name, IfIndex: lost.Index,
		By: mbox.Session{ID: mbox.RepairSession + "c1"}}, 0)})
	s.session("b1", remove("user.deleted"))
	s.addEvents(130)

	before := s.View()
	s.create("user.lost")
	s.create("user.deleted")
	if got, want := ReusedInboxes(before, s.View()), []mbox.Name{"user.deleted"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The copy of Cyrus's master has no sessions, so an undelete or a rename back looks like a new user.
func TestOldMastersInboxIsNotReused(t *testing.T) {
	s := newSite(t)
	s.create("user.pat")

	before := s.View()
	for _, w := range []mbox.Write{remove("user.pat"), reserve("user.pat"), activate("user.pat")} {
		w.By = mbox.Session{Identity: "old-master", Servers: []mbox.Server{"b1"}, Flags: mbox.Permissive}
		if w.Kind != mbox.Delete {
			w.Location = mbox.At("b1", "p")
		}
		s.apply(fsm.Envelope{Command: fsm.CommandFor(w, 0)})
	}
	if got := ReusedInboxes(before, s.View()); len(got) > 0 {
		t.Errorf("got %v", got)
	}
}
