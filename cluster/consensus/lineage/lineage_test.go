package lineage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

type site struct {
	*fsm.Machine
	t *testing.T
}

func newSite(t *testing.T) site {
	s := site{fsm.New(), t}
	s.apply(fsm.Envelope{Command: fsm.SetClusterVersion{Version: fsm.Version6}})
	return s
}

func (s site) apply(batch ...fsm.Envelope) {
	s.t.Helper()
	if _, err := s.Apply(s.Index()+1, fsm.AppendBatch(nil, 0, batch)); err != nil {
		s.t.Fatal(err)
	}
}

// session sends writes on a new connection of a server.
func (s site) session(server mbox.Server, writes ...mbox.Write) {
	var batch []fsm.Envelope
	for _, w := range writes {
		w.By = mbox.Session{ID: fmt.Sprint(s.Index()), Servers: []mbox.Server{server}}
		if w.Kind != mbox.Delete {
			w.Location = mbox.At(server, "p")
		}
		batch = append(batch, fsm.Envelope{Command: fsm.CommandFor(w, 0)})
	}
	s.apply(batch...)
}

func reserve(name mbox.Name) mbox.Write { return mbox.Write{Kind: mbox.Reserve, Name: name} }
func remove(name mbox.Name) mbox.Write  { return mbox.Write{Kind: mbox.Delete, Name: name} }

func activate(name mbox.Name) mbox.Write {
	return mbox.Write{Kind: mbox.Activate, Name: name, ACL: "a\tlr\t"}
}

func (s site) create(name mbox.Name)     { s.session("b1", reserve(name), activate(name)) }
func (s site) rename(from, to mbox.Name) { s.session("b1", remove(from), reserve(to), activate(to)) }

func (s site) move(name mbox.Name) {
	s.session("b1", mbox.Write{Kind: mbox.Deactivate, Name: name})
	s.session("b2", activate(name))
}

// addEvents adds 256 events of other names per batch.
func (s site) addEvents(batches int) {
	for range batches {
		writes := make([]mbox.Write, 256)
		for i := range writes {
			writes[i] = activate(mbox.Name(fmt.Sprintf("other.%d.%d", s.Index(), i)))
		}
		s.session("b3", writes...)
	}
}

func TestAnswersAfterOverflow(t *testing.T) {
	s := newSite(t)
	for _, name := range []mbox.Name{"user.reused", "reused", "user.plain", "user.moved", "user.old", "gone"} {
		s.create(name)
	}
	since := Moment{s.Index(), time.Unix(0, 0)}
	s.session("b1", remove("user.reused"), remove("reused"), remove("gone"))
	s.create("user.reused")
	s.create("reused")
	s.move("user.moved")
	s.rename("user.old", "user.new")

	type question func(*fsm.View, mbox.Name) Answer
	reused := func(v *fsm.View, n mbox.Name) Answer { return ReusedElsewhere(v, n, "b2") }
	neverHeld := func(v *fsm.View, n mbox.Name) Answer { return NeverHeld(v, n, "b1") }
	renamed := func(v *fsm.View, n mbox.Name) Answer { return CameFrom(v, n, "user.old") }
	taken := func(v *fsm.View, n mbox.Name) Answer { return TakenSince(v, n, Arrivals(v, n), since) }
	aclInDoubt := func(v *fsm.View, n mbox.Name) Answer { return Read(v, since.Index).ACLInDoubt(v, n) }

	s.addEvents(70) // long, but still complete
	before := s.View()
	s.addEvents(60)
	after := s.View()
	for what, c := range map[string]struct {
		ask           question
		name          mbox.Name
		before, after Answer
	}{
		"reused inbox":          {reused, "user.reused", Yes, Yes},
		"reused shared mailbox": {reused, "reused", Yes, Unknown},
		"not reused":            {reused, "user.plain", No, Unknown},
		"held":                  {neverHeld, "user.moved", No, Unknown},
		"never held":            {neverHeld, "user.none", Yes, Unknown},
		"not updated":           {Updated, "user.plain", No, Unknown},
		"renamed":               {renamed, "user.new", Yes, Unknown},
		"not renamed":           {renamed, "user.plain", No, Unknown},
		"taken":                 {taken, "user.reused", Yes, Unknown},
		"unchanged record":      {taken, "user.plain", No, No},
		"ACL after the marker":  {aclInDoubt, "user.moved", No, Unknown},
		"ACL before the marker": {aclInDoubt, "user.plain", No, No},
	} {
		if first, then := c.ask(before, c.name), c.ask(after, c.name); first != c.before || then != c.after {
			t.Errorf("%s: got %d and then %d, want %d and %d", what, first, then, c.before, c.after)
		}
	}

	marker := s.Index()
	s.create("gone")
	s.move("user.reused")
	if got := ReusedRoots(s.View(), "b1", marker); !slices.Equal(got, []mbox.Name{"gone"}) {
		t.Errorf("reused after a forgotten deletion: %q", got)
	}
	if ReusedElsewhere(s.View(), "user.reused", "b1") != No {
		t.Error("the source of a recent move is in doubt")
	}
}

func TestBusyNameLosesItsHistory(t *testing.T) {
	s := newSite(t)
	s.create("quiet")
	s.create("busy")
	since := Moment{s.Index(), time.Unix(0, 0)}
	s.session("b1", remove("busy"))
	s.create("busy")
	for i := range 32 {
		s.session("b1", mbox.Write{Kind: mbox.Activate, Name: "busy", ACL: mbox.ACL(fmt.Sprintf("u%d\tlr\t", i))})
	}

	v := s.View()
	for name, want := range map[mbox.Name]Answer{"busy": Unknown, "quiet": No} {
		reused, taken := ReusedElsewhere(v, name, "b2"), TakenSince(v, name, Arrivals(v, name), since)
		if reused != want || taken != want {
			t.Errorf("%s: reused is %d and taken is %d, want %d", name, reused, taken, want)
		}
	}
}

func TestRenameFromAReusedName(t *testing.T) {
	s := newSite(t)
	for _, to := range []mbox.Name{"user.first", "user.second"} {
		s.create("user.a")
		s.rename("user.a", to)
	}

	v := s.View()
	if next, _ := RenamedTo(v, "user.a"); next != "user.second" {
		t.Errorf("renamed to %q", next)
	}
	if CameFrom(v, "user.first", "user.a") != No || CameFrom(v, "user.second", "user.a") != Yes {
		t.Error("what is left under the old name must belong to the second user only")
	}
}
