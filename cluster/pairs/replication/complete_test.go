package replication

import (
	"context"
	"testing"

	"murder/internal/mbox"
	"murder/test/kit/paircases"
)

func TestComparisonForProtection(t *testing.T) {
	for name, c := range paircases.All {
		t.Run(name, func(t *testing.T) {
			waited := false
			run := newMonitor(t).Inspect("be1", "be2").newCompletion(func(context.Context) error {
				waited = true
				return nil
			}, nil)
			run.clients["be1"], run.clients["be2"] = c.Connect(t, c.HasChanges)

			behind, err := run.comparison.Run(t.Context(), []mbox.Name{paircases.Mailbox})
			if got := paircases.ResultOf(waited, len(behind) > 0); got != c.HasChanges || err != nil {
				t.Errorf("%s, %v; want %s", got, err, c.HasChanges)
			}
		})
	}
}
