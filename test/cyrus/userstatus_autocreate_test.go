//go:build cyrus

package cyrus

import "testing"

// user status sends a user's name to a backend only if an administrator has just seen the inbox there.
func TestUserStatusWithoutTheLeadersLookup(t *testing.T) {
	t.Parallel()
	const untested = "unknown/untested"
	// start returns a backend with autocreate that has the inbox of u1, and has lost that of u2.
	start := func(t *testing.T, leastRights bool, flags ...string) (*murder, *Node) {
		m := newMurder(t, Options{Backends: 1, NoPush: true, LeastRights: leastRights, Conf: map[string][]string{"be1": {
			"autocreate_quota: 0", "autocreate_post: yes"}}}, append(flags, "--set", "reconcile.every=0s")...)
		m.ours(t)
		m.down = true // the map and the backend differ at the end
		be1 := m.Node("be1")
		root := signOn(t, be1, m.Admin())
		ok(t, root, "CREATE user.u1")
		ok(t, root, "CREATE user.u2")
		ok(t, root, "LOCALDELETE user.u2")
		return m, be1
	}
	wantNoInbox := func(t *testing.T, m *murder, be1 *Node) {
		if names, err := signOn(t, be1, m.Admin()).List("user.u2"); err != nil || len(names) > 0 {
			t.Errorf("the backend has %q (%v), want no inbox", names, err)
		}
	}
	noAdmin := []string{"--set", `move.authname=""`, "--set", `move.password=""`}

	t.Run("no administrator", func(t *testing.T) {
		t.Parallel()
		m, be1 := start(t, true, noAdmin...)
		m.userStatus(t, "c1", "u2", untested, untested, "yes", untested)
		wantNoInbox(t, m, be1)

		if err := m.cluster.Kill("f1"); err != nil {
			t.Fatal(err)
		}
		if s := m.userStatus(t, "c1", "u1", untested, untested, untested, untested); s.Missing["f1"] == "" {
			t.Errorf("the frontend that does not respond is not named: %+v", s)
		}
	})
	t.Run("the frontend is an administrator", func(t *testing.T) {
		t.Parallel()
		m, be1 := start(t, false, noAdmin...)
		m.userStatus(t, "c1", "u1", "yes", "yes", "yes", "yes")
		m.userStatus(t, "c1", "u2", untested, untested, "yes", untested)
		wantNoInbox(t, m, be1)
	})
	t.Run("no majority", func(t *testing.T) {
		t.Parallel()
		m, be1 := start(t, true)
		m.userStatus(t, "f1", "u1", "yes", "yes", "yes", "yes")
		m.userStatus(t, "f1", "u2", "not yet/missing_mailbox", "not yet/missing_mailbox", "not yet/missing_mailbox", "not yet/missing_mailbox")
		for _, id := range []string{"c1", "c2"} {
			if err := m.cluster.Kill(id); err != nil {
				t.Fatal(err)
			}
		}
		m.userStatus(t, "f1", "u1", "yes", "yes", "yes", "not yet/no_majority")
		m.userStatus(t, "f1", "u2", untested, untested, "yes", "not yet/no_majority")
		wantNoInbox(t, m, be1)
	})
}
