package imap

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPipelinePause(t *testing.T) {
	for name, c := range map[string]struct {
		elapsed               time.Duration
		answered, outstanding int
		bytes                 int64
		want                  time.Duration
	}{
		"half of the expected time": {2 * time.Millisecond, 10, 40, 600, 4 * time.Millisecond},
		"a long pipeline":           {time.Millisecond, 1, 90, 60, paceMost},
		"a slow backend":            {time.Second, 10, 40, 600, 0},
		"nothing answered yet":      {time.Second, 0, 40, 60, 0},
		"few commands left":         {time.Second, 43, 7, 600, 0},
		"almost done":               {time.Millisecond, 40, 10, 600, 0},
		"large responses":           {time.Second, 10, 40, 100 << 10, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := pipeline{began: time.Now().Add(-c.elapsed), answered: c.answered}
			if got := p.pause(c.outstanding, c.bytes); got != c.want {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}
