//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/safety"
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

// Without defaultpartition, each process that creates an inbox at a login seeds its unique IDs with the time.
func TestAutocreatedInboxesGetTheirOwnIDs(t *testing.T) {
	t.Parallel()
	s := provisionSite{pairSite: startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true,
		Conf: map[string][]string{"be1": {"autocreate_quota: 1024"}}})}
	file := filepath.Join(s.be1.Dir(), "imapd.conf")
	conf := must[[]byte](t)(os.ReadFile(file))
	noError(t, os.WriteFile(file, regexp.MustCompile(`(?m)^defaultpartition:.*\n`).ReplaceAll(conf, nil), 0o644))
	noError(t, s.be1.Restart())
	addDataAgent(t, s.Cluster, s.be1)()
	s.AwaitEqual(t)

	s.ctl(t, "mailbox", "create", "a", "b", "c", "d", "e", "--backend", "be1")

	owners := map[string]string{}
	for user := range strings.FieldsSeq("a b c d e") {
		_, id, _ := strings.Cut(s.as(t, s.be1, user, "STATUS INBOX (MAILBOXID)"), "MAILBOXID")
		if other, taken := owners[id]; taken {
			t.Errorf("%s%s and %s have the ID%s", safety.Violation, other, user, id)
		}
		owners[id] = user
	}
}
