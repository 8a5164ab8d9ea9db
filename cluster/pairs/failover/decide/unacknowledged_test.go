package decide

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/mbox"
)

func TestOnlyFoldersAreDroppedInDoubt(t *testing.T) {
	h := lineage.History{Since: 5, Current: map[mbox.Name]*lineage.Life{}}
	records := Records{Present: []mbox.Entry{{Name: "user.kim"}, {Name: "team"}}}
	for _, name := range []mbox.Name{"user.kim.new", "user.lee", "user.lee.Sent", "team.new"} {
		h.Current[name], records.Lacking = &lineage.Life{CreatedIndex: 6}, append(records.Lacking, mbox.Entry{Name: name})
	}

	records.DropUnacknowledged(h, nil, false)
	if len(records.Dropped) != 1 || records.Dropped[0].Name != "user.kim.new" || len(records.Lacking) != 3 {
		t.Errorf("got %+v", records)
	}
}

func TestOnlyNewMailboxesAreDropped(t *testing.T) {
	const name = "user.kim.new"
	for what, c := range map[string]struct {
		since   uint64
		life    *lineage.Life
		record  mbox.Entry
		doubted []string
		want    bool
	}{
		"created after the point":    {since: 5, life: &lineage.Life{CreatedIndex: 6}, want: true},
		"another user is in doubt":   {since: 5, life: &lineage.Life{CreatedIndex: 6}, doubted: []string{"user.lee"}, want: true},
		"created before the point":   {since: 5, life: &lineage.Life{CreatedIndex: 5}},
		"older than the history":     {since: 5},
		"adopted":                    {since: 5, life: &lineage.Life{}},
		"no point":                   {life: &lineage.Life{CreatedIndex: 6}},
		"renamed, without its user":  {since: 5, life: &lineage.Life{CreatedIndex: 6, EarlierName: "user.kim.old"}},
		"its user has doubted names": {since: 5, life: &lineage.Life{CreatedIndex: 6}, doubted: []string{"user.kim.other"}},
		"already missing":            {since: 5, life: &lineage.Life{CreatedIndex: 6}, record: mbox.Entry{Missing: true}},
		"in transfer":                {since: 5, life: &lineage.Life{CreatedIndex: 6}, record: mbox.Entry{Transfer: true}},
	} {
		c.record.Name = name
		records := Records{Lacking: []mbox.Entry{c.record}}
		records.DropUnacknowledged(lineage.History{Since: c.since, Current: map[mbox.Name]*lineage.Life{name: c.life}}, c.doubted, true)
		if dropped := len(records.Dropped) == 1; dropped != c.want || len(records.Dropped)+len(records.Lacking) != 1 {
			t.Errorf("%s: %+v", what, records)
		}
	}
}

// changeFolder creates, deletes or renames one of four folders of a user.
func (s *modelSite) changeFolder() {
	folder := func() mbox.Name { return mbox.Name(fmt.Sprintf("user.a.%c", 'w'+s.r.IntN(4))) }
	from, to := folder(), folder()
	b := s.boxes[from]
	switch {
	case b.id == 0:
		from, to, b = "", from, box{s.serial + 1, 1, "be1"}
	case s.boxes[to].id == 0:
	case s.mode == delayed:
		to = mbox.Name(fmt.Sprintf("DELETED.%s.%08X", from, s.serial))
	default:
		to = ""
	}
	s.steps = append(s.steps, fmt.Sprintf("%s > %s", from, to))
	s.rename(from, to, b)
}

// Each folder that the user has not deleted is served, and no name stays unavailable.
func TestProtectedPairServesEveryFolder(t *testing.T) {
	for seed := range uint64(3000) {
		s := &modelSite{t: t, r: rand.New(rand.NewPCG(seed, 0)), m: fsm.New(), mode: int(seed % 2), boxes: map[mbox.Name]box{}, last: map[int]box{}}
		s.apply(fsm.SetClusterVersion{Version: fsm.Version5})
		s.rename("", "user.a", box{1, 1, "be1"})
		change := func(phase string, most int) {
			s.steps = append(s.steps, "# "+phase)
			for range s.r.IntN(most) {
				s.changeFolder()
			}
		}
		change("before the marker", 10)
		since := s.m.Index()
		change("replicated", 8)
		replica := s.replicate()
		change("not acknowledged", 5)

		v := s.m.View()
		draft := Align(v, "be1", slices.SortedFunc(maps.Keys(replica), mbox.OrderDB.Compare), since)
		draft.Protected = true
		a := draft.Confirm(nil)
		records := SortRecords(v, "be1", a.Has)
		records.DropUnacknowledged(draft.history, a.Doubted(), true)
		records.FollowReplica(v, draft.history, "be1", a.Has)

		var hidden []mbox.Name
		for name, b := range s.boxes {
			for there, copied := range replica {
				_, aside := a.Aside[there]
				to := cmp.Or(a.Renames[there], there)
				_, mapped := v.Get(to)
				served := !aside && !v.InDeletedTree(to) && (mapped || slices.Contains(records.Adopted, to))
				if copied.id == b.id && !v.InDeletedTree(name) && !served {
					hidden = append(hidden, there)
				}
			}
		}
		if len(hidden)+len(records.Lacking)+len(a.Doubted()) > 0 {
			t.Fatalf("seed %d: %q are hidden, %v lacking, %q doubted after\n%s", seed, hidden, records.Lacking, a.Doubted(), strings.Join(s.steps, "; "))
		}
	}
}
