package relay

import (
	"fmt"
	"testing"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

func TestOnlyCyclesAreRenamed(t *testing.T) {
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
	if got != "bc;gih;" {
		t.Errorf("got %s", got)
	}
}
