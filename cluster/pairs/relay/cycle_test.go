package relay

import (
	"fmt"
	"testing"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

func TestOrderOfRenames(t *testing.T) {
	pending := map[mbox.Name]pendingRename{}
	for _, r := range []mbox.Name{"ab", "bc", "cb", "de", "ef", "gi", "ih", "hg", "jg"} {
		pending[r[:1]] = pendingRename{cyrusadmin.Folder{Name: r[:1]}, r[1:]}
	}

	got := ""
	for _, cycle := range cycles(pending) {
		for _, f := range cycle {
			got += fmt.Sprint(f.Name)
		}
		got += ";"
	}
	for _, r := range chains(pending, func(pendingRename) bool { return true }) {
		got += fmt.Sprint(r.copied.Name)
	}
	if got != "bc;gih;ed" {
		t.Errorf("got %s", got)
	}
}

func TestRenamedUsersAreSkipped(t *testing.T) {
	pending := map[mbox.Name]pendingRename{}
	for a, b := range map[mbox.Name]mbox.Name{"user.al": "user.bo", "user.al.x": "user.bo.x", "user.cy.x": "user.di.x"} {
		pending[a], pending[b] = pendingRename{cyrusadmin.Folder{Name: a}, b}, pendingRename{cyrusadmin.Folder{Name: b}, a}
	}

	skipRenamedUsers(pending)
	if len(pending) != 2 || pending["user.cy.x"].to != "user.di.x" {
		t.Errorf("got %v", pending)
	}
}
