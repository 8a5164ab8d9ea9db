//go:build cyrus

package moves

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

func TestProvisioningOfAList(t *testing.T) {
	t.Parallel()
	const users = 40
	s := provisionSite{pairSite: startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true,
		Conf: map[string][]string{"be2": {"autocreate_quota: 1024", "autocreate_inbox_folders: Sent", "autocreate_users: b7"}}})}
	addDataAgent(t, s.Cluster, s.be1)()
	addDataAgent(t, s.Cluster, s.be2)()
	s.AwaitEqual(t)

	create := func(prefix string, n *cyrus.Node) {
		var list, rows string
		for i := range users {
			list += fmt.Sprintf("%s%d\n", prefix, i)
			rows += fmt.Sprintf(" user.%s%d %s 0 KiB 5 MiB", prefix, i, n.Server)
		}
		s.wantOutput(t, "mailbox create --yes --quota 5M --backend "+n.Name+" --file "+listFile(t, list), rows)
	}
	logins := func() int {
		return len(slices.DeleteFunc(s.be1.Log(), func(line string) bool { return !strings.Contains(line, "User logged in") }))
	}

	before := logins()
	create("a", s.be1)
	if n := logins() - before; n < 1 || n >= users {
		t.Errorf("%d logins for %d users", n, users)
	}
	if n := strings.Count(s.ctl(t, "events", "--kind", "admin", "--limit", "100"), "was created (on be1"); n != users {
		t.Errorf("%d audit records for %d users", n, users)
	}

	// The users before this one are not created by their login.
	create("b", s.be2)
	s.wantOutput(t, "mailbox list user.b7.*", "user.b7.Sent")

	// Only the backend knows this inbox.
	s.ctl(t, "mailbox", "create", "c3", "--backend", "be1")
	s.ctl(t, "mailbox", "remove-record", "user.c3", "--yes")
	s.wantRefusal(t, "mailbox create c1 c2 c3 --backend be1", "stopped after 2 of 3", "already has user.c3")
}
