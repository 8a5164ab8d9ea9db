package switchover

import (
	"testing"

	"murder/internal/mbox"
	"murder/test/kit/paircases"
)

func TestComparisonForASwitchover(t *testing.T) {
	for name, c := range paircases.All {
		t.Run(name, func(t *testing.T) {
			var p pair
			p.backend, p.replica = c.Connect(t, c.Equal)

			different, err := p.differing(t.Context(), []mbox.Name{paircases.Mailbox})
			suspected := len(different) > 0
			if suspected && err == nil {
				different, err = p.differing(t.Context(), different)
			}
			if got := paircases.ResultOf(suspected, len(different) > 0); got != c.Equal || err != nil {
				t.Errorf("%s, %v; want %s", got, err, c.Equal)
			}
		})
	}
}
