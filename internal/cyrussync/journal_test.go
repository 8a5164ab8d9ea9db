package cyrussync

import (
	"fmt"
	"maps"
	"testing"

	"murder/internal/cyrusadmin"
)

// A second worker has recorded a folder after the first gave it its gap.
func TestJournalKeepsTheLowestMarks(t *testing.T) {
	fo, root := Failover{"be1", 1}, cyrusadmin.Folder{Name: "example.org!Sales & more", UniqueID: "id0"}
	want := received{}
	for i := range uint32(1000) {
		want[fmt.Sprint("id", i)] = mark{i, 2, 3}
	}

	notes := fo.journalNotes(root, want)
	maps.Copy(notes, fo.journalNotes(root, received{"id7": {7 + UIDGap, 2, 3 + UIDGap}}))
	for key, text := range notes {
		if len(text) > cyrusadmin.MaxServerNote {
			t.Errorf("note %s has %d bytes", key, len(text))
		}
	}

	got := parseJournal(notes)[journalRoot{root.Name, root.UniqueID}]
	if !maps.Equal(got.marks, want) || len(got.keys) != len(notes) {
		t.Errorf("got %d marks in %d of %d notes, and %v for id7", len(got.marks), len(got.keys), len(notes), got.marks["id7"])
	}
}
