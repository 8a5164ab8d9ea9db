package provision

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// past builds a map with a history. Times are Unix seconds.
type past struct {
	*fsm.Machine
	t *testing.T
}

func newPast(t *testing.T) past {
	p := past{fsm.New(), t}
	p.apply(fsm.Envelope{Command: fsm.SetClusterVersion{Version: fsm.Version8}})
	return p
}

func (p past) apply(batch ...fsm.Envelope) {
	if _, err := p.Apply(p.Index()+1, fsm.AppendBatch(nil, 0, batch)); err != nil {
		p.t.Fatal(err)
	}
}

// rename creates a mailbox if from is empty.
func (p past) rename(at int64, from, to mbox.Name) {
	var batch []fsm.Envelope
	place := mbox.At("be1", "p")
	for _, w := range []mbox.Write{{Kind: mbox.Delete, Name: from}, {Kind: mbox.Reserve, Name: to, Location: place},
		{Kind: mbox.Activate, Name: to, Location: place, ACL: "a\tlr\t"}} {
		if w.By = (mbox.Session{ID: fmt.Sprint(p.Index()), Servers: []mbox.Server{"be1"}}); w.Name != "" {
			batch = append(batch, fsm.Envelope{Command: fsm.CommandFor(w, at)})
		}
	}
	p.apply(batch...)
}

func deletedFolder(name string, at int64, id string) cyrusadmin.Folder {
	return cyrusadmin.Folder{Name: mbox.Name(fmt.Sprintf("DELETED.user.%s.%08X", name, at)), UniqueID: id, UIDValidity: 1}
}

// erased returns the unique IDs of the deleted folders that go with the inbox "own", which had the name at a time.
func (p past) erased(name mbox.Name, at int64, folders ...cyrusadmin.Folder) (ids []string) {
	e := &erasure{d: directory{View: p.View()}, holders: []*holder{{folders: folders}},
		person: person{"own/1", map[mbox.Name]lineage.Moment{name: timeOnly(time.Unix(at, 0))}}}
	e.d.noteRenames(e.person, name)
	deleted, _, _ := e.sort(e.holders[0])
	for _, f := range deleted {
		ids = append(ids, f.UniqueID)
	}
	return ids
}

func TestErasureFollowsARenamedUserBetweenTwoOthers(t *testing.T) {
	p := newPast(t)
	p.rename(100, "", "user.jane")
	p.rename(200, "user.jane", "user.first")
	p.rename(300, "", "user.jane")
	p.rename(400, "user.jane", "user.doe")
	p.rename(400, "", "user.jane")

	got := p.erased("user.doe", 600, deletedFolder("jane.A", 150, "earlier"), deletedFolder("jane.A", 350, "before"),
		deletedFolder("jane.A", 400, "later"), deletedFolder("doe.A", 500, "after"), deletedFolder("janet.A", 350, "other"))
	if !slices.Equal(got, []string{"before", "after"}) {
		t.Errorf("erased %q", got)
	}
}

func TestErasureWithoutAHistory(t *testing.T) {
	const day = 86400
	got := newPast(t).erased("user.jane", 5*day,
		deletedFolder("jane.A", day-1, "earlier"), deletedFolder("jane", day, "earlier inbox"), deletedFolder("jane.B", day+9, "with that inbox"),
		deletedFolder("jane.A", 3*day, "before"), deletedFolder("jane", 5*day, "own"), deletedFolder("jane.B", 5*day+9, "with the inbox"),
		deletedFolder("jane", 5*day+60, "later inbox"), deletedFolder("jane.B", 5*day+60, "later"), deletedFolder("jane", 0x7FFFFFF0, "own"))
	if !slices.Equal(got, []string{"before", "own", "with the inbox"}) {
		t.Errorf("erased %q", got)
	}
}

func TestErasureKeepsTheNamesAcrossAnUndelete(t *testing.T) {
	p := newPast(t)
	p.rename(100, "", "user.jane")
	p.rename(200, "user.jane", "user.doe")
	p.rename(300, "user.doe", "DELETED.user.doe.0000012C")
	p.rename(400, "DELETED.user.doe.0000012C", "user.doe")

	who := person{Held: map[mbox.Name]lineage.Moment{"user.doe": timeOnly(time.Unix(500, 0))}}
	directory{View: p.View()}.noteRenames(who, "user.doe")
	if got := slices.Sorted(maps.Keys(who.Held)); !slices.Equal(got, []mbox.Name{"user.doe", "user.jane"}) {
		t.Errorf("the names are %q", got)
	}
}
