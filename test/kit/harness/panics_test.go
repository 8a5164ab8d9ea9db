package harness

import (
	"fmt"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"
)

func TestPanicsAreFoundAnywhereInALog(t *testing.T) {
	ordinary := strings.Repeat("level=INFO msg=ready\n", 100)
	got := panics(fstest.MapFS{
		"c1.log": {Data: []byte(ordinary)},
		"c2.out": {Data: []byte(ordinary + "panic: index out of range\n" + ordinary)},
		"f1.log": {Data: fmt.Appendf(nil, "level=ERROR stack=%q\n%s", debug.Stack(), ordinary)},
	})
	if !strings.HasPrefix(got, "panic: in c2.out\npanic: index") || !strings.Contains(got, "\npanic: in f1.log\nlevel=ERROR") {
		t.Errorf("got %q", got)
	}
}
