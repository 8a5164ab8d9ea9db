package transport

import (
	"strings"
	"testing"

	"murder/cluster/peer/outcome"
)

// A request that came later than what the other end speaks is not sent to it.
func TestFrameSince(t *testing.T) {
	frameSince[250] = WireVersion + 1
	t.Cleanup(func() { delete(frameSince, 250) })
	l := &Link{node: "c1", wire: WireVersion}
	if _, err := l.RoundTrip(t.Context(), 250, nil); outcome.ClassOf(err) != outcome.ClassUnsupported || !strings.Contains(err.Error(), "this request needs 2") {
		t.Errorf("got %v", err)
	}
}
