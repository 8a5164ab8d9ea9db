package jobs

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
)

func TestResultsAreAudited(t *testing.T) {
	results := map[string]error{"a": Retain(time.Second), "b": errors.New("disk full"), "c": Aborted("obsolete")}
	kind := Kind{
		Run: func(_ context.Context, task *Task) error {
			return results[task.Item.Name]
		},
		Cleanup: func(context.Context, *Task) error { return nil },
	}
	withCluster(t, kind, func(t *testing.T, c *soloCluster) {
		id, err := c.Submit(t.Context(), fsm.JobSpec{Kind: "test", Title: "title", By: admin.AutoFailover}, specs("a", "b", "c"))
		c.must(err)
		c.after(5*time.Minute, id, "done/2 failed/3 aborted/1")
		var got []string
		for _, e := range c.host.Recorded() {
			got = append(got, e.Subject+" "+e.Text+e.Error)
		}
		want := []string{"a completed its test (title, be1)", "a completed the clean-up after its test (title, be1)",
			"b failed its test (title, be1)disk full", "c did not complete its test (title, be1)obsolete", "title was started (job 1)"}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("got %q", got)
		}
	})
}

func TestEventsShowNoInternalKeys(t *testing.T) {
	for item, want := range map[string]string{fsm.SwitchoverItem("a", "r").Name: "a", "a/*": "a", "user.kim.a/b": "user.kim.a/b"} {
		if got := subjectOf(item); got != want {
			t.Errorf("%s: %q, want %q", item, got, want)
		}
	}
}
