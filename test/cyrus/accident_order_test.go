//go:build cyrus

package cyrus

import (
	"fmt"
	"strings"
	"testing"
)

// Both backends are restored to before a move, and the source pushes first. Its copy still counts as stale then, so there is no
// conflict until it is read again. Automatic rounds do that within seconds; resolve must tell a quicker operator what to do.
func TestSourcePushesBeforeTheLossIsKnown(t *testing.T) {
	t.Parallel()
	s := newSite(t, Options{}, false, false)
	old1, old2 := s.snapshot(s.be1, AllData), s.snapshot(s.be2, AllData)
	s.admin(s.be1, "XFER user.u1 "+s.be2.Server)
	s.reboot(s.be1, func() error { return s.be1.Mount(old1) })
	s.reboot(s.be2, func() error { return s.be2.Mount(old2) })
	s.wantMissing("u1")
	if advice, _ := s.cluster.Murderctl(t.Context(), "c1", "doctor"); strings.Contains(string(advice), "delete-copy") {
		t.Errorf("doctor advises deleting the only copy:\n%s", advice)
	}

	resolve := []string{"mailbox", "resolve", "--against", s.be2.Server, "--holder", s.be1.Server, "--yes"}
	out, err := s.cluster.Murderctl(t.Context(), "c1", resolve...)
	if said := fmt.Sprint(string(out), err); err == nil || !strings.Contains(said, "backend reconcile "+s.be1.Server) {
		t.Fatalf("resolve does not say which backend must be read again: %s", said)
	}
	s.push(t, s.be1)
	s.murderctl(true, resolve...)
	s.wantCost(cost{})
}
