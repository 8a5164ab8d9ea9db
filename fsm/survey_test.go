package fsm

import (
	"maps"
	"slices"
	"testing"

	"murder/internal/mbox"
)

func TestSurvey(t *testing.T) {
	m := New()
	var want []mbox.Entry
	for _, c := range []struct {
		name     mbox.Name
		location mbox.Location
		acl      mbox.ACL
		visited  bool
	}{
		{"DELETED.user.ann.old.5F000000", "a!default", "ann\tlrs\t", true},
		{"a.test!user.bo^b", "b!default", "bo.b@a.test\tlrs\t", false},
		{"news", "a!news", "anyone\tlrs\t", true},
		{"user.ann", "a!default", "ann\tlrs\t", false},
		{"user.ann.mark", "a!default", ownerMark + "\tlrs\t", true},
		{"user.ann.team", "a!default", "ann\tlrs\tbob\tlr\t", true},
		{"user.bob", "b!default", "ann\tlrs\t", true},
		{"user.cy", "a!default", "cy\tlrs\t", false},
	} {
		e := mbox.Entry{Name: c.name, Location: c.location, ACL: c.acl, State: mbox.Active, Index: 1}
		if m.mail.set(e); c.visited {
			want = append(want, e)
		}
	}
	var visited []mbox.Entry
	counts := m.View().Survey(func(e mbox.Entry) { visited = append(visited, e) })
	if !slices.Equal(visited, want) {
		t.Errorf("visited %v, want %v", visited, want)
	}
	if want := (map[mbox.Location]int{"a!default": 5, "a!news": 1, "b!default": 2}); !maps.Equal(counts, want) {
		t.Errorf("counted %v, want %v", counts, want)
	}
}
