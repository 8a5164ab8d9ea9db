//go:build cyrus

package cyrus

import (
	"fmt"
	"slices"
	"testing"
)

// With autocreate_quota, Cyrus creates an inbox for whoever logs in without one. That would clear the mark, and new mail
// would be stored on the wrong disk.
func TestBackendDoesNotAutocreateAMissingInbox(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{Backends: 1, NoPush: true, Conf: map[string][]string{"be1": {"autocreate_quota: 0"}}})
	m.ours(t)
	be1 := m.Node("be1")
	m.down = true // the map and the backend differ at the end
	s := &site{murder: m, t: t}
	s.admin(be1, "CREATE user.u1", "CREATE shared", "SETACL shared anyone lrs")
	old := s.snapshot(be1, AllData)
	s.admin(be1, "CREATE user.u2")
	s.reboot(be1, func() error { return be1.Mount(old) })
	m.push(t, be1)
	m.waits(t, "u2")

	c := m.login(t, "u2")
	for _, command := range []string{`LIST "" "*" RETURN (SPECIAL-USE)`, "SELECT shared", `LSUB "" "*"`, `GETQUOTAROOT INBOX`} {
		_, err := c.Do("%s", command)
		s.must(err)
	}
	if names, err := signOn(t, be1, m.Admin()).List("user.*"); err != nil || !slices.Equal(names, []string{"user.u1"}) {
		t.Errorf("the backend has %q (%v), want only user.u1", names, err)
	}
	m.waits(t, "u2")
	ok(t, m.login(t, "u1"), "SELECT shared")
}

// With virtual domains, unixhierarchysep and a shared tree: one backend pushes second copies, and the holder pushes without its
// volume. Nothing is wiped or bounced.
func TestAccidentsInAnotherNamespace(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{Unix: true, Conf: map[string][]string{"": {"virtdomains: userid", "defaultdomain: rig.test"}}},
		"--set", "namespace.virtdomains=true", "--set", "namespace.defaultdomain=rig.test")
	m.ours(t)
	m.down = true
	be1, be2 := m.Node("be1"), m.Node("be2")
	s := &site{murder: m, t: t}
	names := []string{"user/j.doe@other.test", "user/j.doe/v1.0@other.test", "team.a@other.test", "team.a/in@other.test", "user/u1"}
	for _, name := range names {
		s.admin(be1, "CREATE "+name, "SETACL "+name+" anyone lp")
		s.admin(be2, "LOCALCREATE "+name)
	}
	mailGets := func(class int) {
		t.Helper()
		for _, to := range []string{"j.doe@other.test", "+team.a/in@other.test", "u1@rig.test"} {
			eventually(t, func() error {
				r := m.deliver(t, to, "hello")
				if r.Code/100 == 5 {
					t.Fatalf("mail for %s bounces: %s", to, r)
				}
				if r.Code/100 != class {
					return fmt.Errorf("mail for %s: %s", to, r)
				}
				return nil
			})
		}
	}
	mailGets(2)
	m.push(t, be2)
	repair := s.unmount(be1, AllData)
	m.push(t, be2)
	mailGets(4)
	repair()
	mailGets(2)
	slices.Sort(names)
	for _, n := range m.Backends() {
		m.push(t, n)
		have, err := signOn(t, n, m.Admin()).List("*")
		if slices.Sort(have); err != nil || !slices.Equal(have, names) {
			t.Errorf("%s has %q (%v), want %q", n.Name, have, err, names)
		}
	}
	m.lives(t, "other.test!team^a.in", be1)
	m.lives(t, "other.test!user.j^doe.v1^0", be1)
}
