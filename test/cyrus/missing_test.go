//go:build cyrus

package cyrus

import (
	"fmt"
	"slices"
	"testing"
)

// With unixhierarchysep and a dot in the user's name: a Cyrus frontend defers mail for a missing mailbox too, and bounces
// it only after the operator has forgotten the mailbox.
func TestMissingBehindACyrusFrontend(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{Backends: 1, Frontends: 1, Unix: true, NoPush: true, Users: []string{"jane.doe"}})
	m.ours(t)
	be1 := m.Node("be1")
	m.lmtp = m.Node("fe1").Addr(TrustedLMTPPort)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	mailGets := func(class int) {
		t.Helper()
		eventually(t, func() error {
			if r := m.deliver(t, "jane.doe", "hello"); r.Code/100 != class {
				return fmt.Errorf("mail gets %s", r)
			}
			return nil
		})
	}
	loseVolume := func() {
		t.Helper()
		be1.Kill()
		must(be1.Erase(AllData))
		must(be1.Start())
		m.push(t, be1)
		mailGets(4)
	}
	admin := signOn(t, be1, m.Admin())
	ok(t, admin, "CREATE user/jane.doe")
	ok(t, admin, "CREATE user/jane.doe/v1.0")
	volume, err := be1.Snapshot(AllData)
	must(err)
	mailGets(2)

	loseVolume()
	be1.Kill()
	must(be1.Mount(volume))
	must(be1.Start())
	mailGets(2) // without a push: our frontend has looked

	loseVolume()
	if names := m.forget(t, be1); !slices.Equal(names, []string{"user.jane^doe", "user.jane^doe.v1^0"}) {
		t.Errorf("forgotten: %q", names)
	}
	mailGets(5)
}
