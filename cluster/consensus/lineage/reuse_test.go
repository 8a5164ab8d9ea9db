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

	since := s.Index()
	for _, name := range []mbox.Name{"user.deleted", "user.renamed", "user.reconstructed", "user.lost", "shared", "user.new", "user.repaired"} {
		s.create(name)
	}
	s.session("b1", remove("user.repaired")) // a rename that fails
	s.session("b1", activate("user.repaired"))

	if got, want := ReusedInboxes(s.View(), since), []mbox.Name{"user.renamed", "user.deleted"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
