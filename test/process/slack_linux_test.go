package process

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"murder/test/kit/harness"
)

// Every thread of a node may sleep longer than it asks for, those of the runtime first.
func TestTimersAreRelaxed(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Coordinators: 1})
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", c.PID("f1")))
	if err != nil {
		t.Fatal(err)
	}
	for _, thread := range threads {
		slack, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns")
		switch {
		case errors.Is(err, os.ErrPermission):
			t.Skip("only root may see the timers of other threads")
		case errors.Is(err, os.ErrNotExist): // it has ended
		case err != nil || strings.TrimSpace(string(slack)) != "1000000":
			t.Errorf("thread %s of %d: %q, %v", thread.Name(), len(threads), slack, err)
		}
	}
}
