package diskcheck

import (
	"strings"
	"testing"
	"time"
)

func TestJudgeDisk(t *testing.T) {
	for _, c := range []struct {
		usual, slowest time.Duration
		ok             bool
		want           string
	}{
		{5 * time.Microsecond, 5 * time.Microsecond, true, "ignores flushes"},
		{time.Millisecond, 2 * time.Millisecond, true, "good for a coordinator"},
		{time.Millisecond, 20 * time.Millisecond, true, "usable"},
		{time.Millisecond, 60 * time.Millisecond, false, "too slow"},
	} {
		var took []time.Duration
		for range 97 {
			took = append(took, c.usual)
		}
		took = append(took, c.slowest, c.slowest, c.slowest)
		if r := judge(took); r.OK != c.ok || !strings.Contains(r.Verdict, c.want) {
			t.Errorf("%v, %v at worst: %+v", c.usual, c.slowest, r)
		}
	}
}
