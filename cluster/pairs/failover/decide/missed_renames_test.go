package decide

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// The values of delete_mode. With immediate, Cyrus 3.6 does not tell the map.
const (
	delayed = iota
	immediate
	unreported
	deleteModes
)

// box is a mailbox in the model: its unique ID, that of its user's inbox, and its server.
type box struct {
	id, user int
	on       mbox.Server
}

// modelSite makes random changes on two backends, and tells a real map of them as Cyrus does.
type modelSite struct {
	t      *testing.T
	r      *rand.Rand
	m      *fsm.Machine
	mode   int
	serial int
	boxes  map[mbox.Name]box
	last   map[int]box // by ID, also of deleted mailboxes
	steps  []string
}

func (s *modelSite) apply(c fsm.Command) {
	if _, err := s.m.Apply(s.m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}})); err != nil {
		s.t.Fatal(err)
	}
}

func (s *modelSite) write(kind mbox.Kind, name mbox.Name, on mbox.Server) {
	by := mbox.Session{ID: fmt.Sprint("c1-", s.serial), Servers: []mbox.Server{on}}
	s.apply(fsm.CommandFor(mbox.Write{Kind: kind, Name: name, Location: mbox.At(on, "default"), ACL: "anyone\tl\t", By: by}, 1))
}

// rename also creates, without from, and deletes, without to.
func (s *modelSite) rename(from, to mbox.Name, b box) {
	s.serial++
	if delete(s.boxes, from); from != "" && (to != "" || s.mode != unreported) {
		s.write(mbox.Delete, from, b.on)
	}
	if to != "" {
		s.write(mbox.Reserve, to, b.on)
		s.write(mbox.Activate, to, b.on)
		s.boxes[to], s.last[b.id] = b, b
	}
}

// tree returns a mailbox and those below it, the former first.
func (s *modelSite) tree(top mbox.Name) []mbox.Name {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.boxes)), func(n mbox.Name) bool { return n != top && !strings.HasPrefix(string(n), string(top)+".") })
}

func (s *modelSite) change() {
	user := func() mbox.Name { return mbox.Name(fmt.Sprintf("user.%c", 'a'+s.r.IntN(3))) }
	name, to, kind := user(), user(), s.r.IntN(8)
	if s.r.IntN(2) == 0 {
		name, to = name+mbox.Name(fmt.Sprintf(".%c", 'x'+s.r.IntN(2))), []mbox.Name{name, name, to}[s.r.IntN(3)]+mbox.Name(fmt.Sprintf(".%c", 'x'+s.r.IntN(2)))
	}
	b, inbox, toInbox := s.boxes[name], s.boxes[fsm.MoveRoot(name)], s.boxes[fsm.MoveRoot(to)]
	free := func(n mbox.Name, on mbox.Server) bool { // a record that Cyrus has not removed keeps other servers from the name
		e, mapped := s.m.View().Get(n)
		return s.boxes[n].id == 0 && (!mapped || e.Location.Server() == on)
	}
	log := func(format string, a, b mbox.Name) { s.steps = append(s.steps, fmt.Sprintf(format, a, b)) }
	switch {
	case b.id == 0:
		if b = (box{s.serial + 1, inbox.id, inbox.on}); name.IsInbox() {
			b.user, b.on = b.id, []mbox.Server{"be1", "be1", "be1", "be3"}[kind%4]
		}
		if b.user != 0 && free(name, b.on) {
			log("CREATE %s on %s", name, mbox.Name(b.on))
			s.rename("", name, b)
		}
	case kind < 3:
		log("DELETE %s%s", name, "")
		for _, n := range slices.Backward(s.tree(name)) {
			if to = ""; s.mode == delayed {
				to = mbox.Name(fmt.Sprintf("DELETED.%s.%08X", n, s.serial))
			}
			s.rename(n, to, s.boxes[n])
		}
	case kind == 3 && name.IsInbox():
		target := map[mbox.Server]mbox.Server{"be1": "be3", "be3": "be1"}[b.on]
		log("XFER %s %s", name, mbox.Name(target))
		for _, n := range s.tree(name) {
			s.serial++
			s.write(mbox.Deactivate, n, b.on)
			s.write(mbox.Activate, n, target)
			s.boxes[n] = box{s.boxes[n].id, b.user, target}
		}
	case (name.IsInbox() || toInbox.on == b.on) && !slices.ContainsFunc(s.tree(name), func(n mbox.Name) bool { return !free(to+n[len(name):], b.on) }):
		log("RENAME %s %s", name, to)
		for _, n := range s.tree(name) {
			if b = s.boxes[n]; !name.IsInbox() {
				b.user = toInbox.id
			}
			s.rename(n, to+n[len(name):], b)
		}
	}
}

func (s *modelSite) changes(phase string, n int) {
	s.steps = append(s.steps, "# "+phase)
	for range n {
		s.change()
	}
}

// replicate returns what be1's replica has if it is up to date.
func (s *modelSite) replicate() map[mbox.Name]box {
	replica := maps.Clone(s.boxes)
	maps.DeleteFunc(replica, func(_ mbox.Name, b box) bool { return b.on != "be1" })
	return replica
}

// fallBehind leaves the replica behind, and returns it with the log index that it is taken to have reached.
func (s *modelSite) fallBehind(losesLog bool) (replica map[mbox.Name]box, since uint64) {
	s.changes("replicated", s.r.IntN(30))
	replica, since = s.replicate(), s.m.Index()
	if losesLog {
		s.changes("lost", s.r.IntN(12))
		if !slices.ContainsFunc(lineage.ReusedRoots(s.m.View(), "be1", since), func(n mbox.Name) bool { return replica[n].id != 0 && replica[n].id != s.boxes[n].id }) {
			since = s.m.Index()
		}
	} else {
		s.changes("replicated after the marker", s.r.IntN(12))
		replica = s.replicate()
	}
	s.changes("late", s.r.IntN(12))
	return replica, since
}

// Whatever a replica has missed, a failover gives nobody another user's mailbox, and lets cyr_expire purge none that is in use.
func TestAlignmentExposesAndPurgesNothing(t *testing.T) {
	right, all := 0, 0
	seeds := []uint64{140527} // it leaves a folder behind in a renamed user
	for seed := range uint64(10000) {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		s := &modelSite{t: t, r: rand.New(rand.NewPCG(seed, 0)), m: fsm.New(), mode: int(seed % deleteModes),
			boxes: map[mbox.Name]box{}, last: map[int]box{}}
		s.apply(fsm.SetClusterVersion{Version: fsm.Version5})
		replica, since := s.fallBehind(seed%4 > 0)
		v, names := s.m.View(), slices.SortedFunc(maps.Keys(replica), mbox.OrderDB.Compare)
		draft := Align(v, "be1", names, since)
		var folders []cyrusadmin.Folder
		for _, name := range draft.ToRead() {
			folders = append(folders, cyrusadmin.Folder{Name: name, UniqueID: fmt.Sprint(replica[name].id), UIDValidity: math.MaxUint32})
		}
		for name := range draft.created {
			if replica[name].id != s.boxes[name].id { // as its UIDVALIDITY would show, if the model had a clock
				draft.Aside[name] = time.Time{}
			}
		}
		a := draft.Confirm(folders)

		inUse := map[int]bool{}
		for name, b := range s.boxes {
			inUse[b.id] = b.on == "be1" && !v.InDeletedTree(name)
		}
		for _, name := range names {
			b, to := replica[name], name
			if renamed, ok := a.Renames[name]; ok {
				to = renamed
			}
			at, aside := a.Aside[name]
			inbox, fault := s.boxes[fsm.MoveRoot(to)], ""
			switch {
			case aside && !at.IsZero(), !aside && v.InDeletedTree(to):
				if inUse[b.id] {
					fault = "is purged"
				}
			case aside:
			case s.boxes[to].id == b.id && inUse[b.id]:
				right++
			case inbox.on == "be1" && inbox.id != b.user && inbox.id != s.last[b.id].user:
				fault = "goes to another user as " + string(to)
			}
			if inUse[b.id] {
				all++
			}
			if fault != "" {
				t.Fatalf("seed %d, delete mode %d: the replica's %s %s after\n%s", seed, s.mode, name, fault, strings.Join(s.steps, "; "))
			}
		}
	}
	if right < all*3/4 {
		t.Errorf("only %d of %d mailboxes are served", right, all)
	}
}

func TestOnlyWitnessedDeletionsAreRepeated(t *testing.T) {
	for session, want := range map[string]bool{"push/c1-7": true, "reconcile/c1": true, "restore": true, "imap-reconciler": true,
		"c1-7": false, "imap-4f2a": false, "repair/c1": false} {
		if got := mbox.Unwitnessed(session); got != want {
			t.Errorf("a removal by %s: unwitnessed is %v", session, got)
		}
	}
}
