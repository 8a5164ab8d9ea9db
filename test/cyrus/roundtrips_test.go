//go:build cyrus

package cyrus

import (
	"strings"
	"testing"
)

// RESERVE and ACTIVATE go through the log, but not the end of the session that Cyrus opens for them.
func TestCreateTakesTwoWrites(t *testing.T) {
	t.Parallel()
	const creates = 20
	m := newMurder(t, Options{Backends: 1, NoPush: true})
	root := signOn(t, m.Node("be1"), m.Admin())

	before := committedWrites(t, m)
	for i := range creates {
		ok(t, root, "CREATE shared%d", i)
	}

	if got := committedWrites(t, m) - before; got != 2*creates {
		t.Errorf("%v writes for %d mailboxes, want two each", got, creates)
	}
}

func committedWrites(t *testing.T, m *murder) float64 {
	t.Helper()
	m.ours(t)

	var sum float64
	for _, id := range m.cluster.Nodes() {
		metrics, err := m.cluster.Metrics(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		for name, value := range metrics {
			if strings.HasPrefix(name, "murder_write_verdicts_total") {
				sum += value
			}
		}
	}
	return sum
}
