//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
)

func TestDiscardKeepsTheOnlyCopy(t *testing.T) {
	t.Parallel()
	s := startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim", "lee"}, NoPush: true,
		Conf: map[string][]string{"be1": {"sync_log: yes", "sync_host: be2.rig.test", "sync_authname: cyrus", "sync_password: labpass", "force_sasl_client_mech: PLAIN"}}})
	put := func(user, mailbox, id string) {
		text := mailuser.Message(id, 500)
		s.as(t, s.be1, user, fmt.Sprintf("APPEND %s {%d+}\r\n%s", mailbox, len(text), text))
	}
	s.ctl(t, "backend", "replica", "set", s.be1.Server, "--on", s.be2.Server)
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee", "CREATE user.lee.work")
	put("kim", "INBOX", "early")
	_, err := s.be1.Exec("sync_client", "-L", "-A")
	noError(t, err)
	s.be1.Kill()
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	noError(t, s.be1.Start())

	// The operator has forgotten sync_client, which would delete the users from be2 as well.
	stopFeed, err := s.be1.Background("sync_client", "-R", "-L")
	noError(t, err)
	t.Cleanup(stopFeed)
	put("kim", "INBOX", "replicated")
	pairAwait(t, "sync_client runs", func() error {
		status := s.as(t, s.be2, "kim", "STATUS INBOX (MESSAGES)")
		return pairCheck(strings.Contains(status, "MESSAGES 2"), status)
	})
	s.refused(t, "still replicates", "backend", "return", s.be1.Server, "--discard", "--yes")
	stopFeed()
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		s.wantCopies(t, n, "kim", "INBOX", 1, "early")
	}

	// The crash has cost a folder with unreplicated mail its index.
	put("lee", "INBOX.work", "late")
	out, err := s.be1.Exec("mbpath", "user.lee.work")
	noError(t, err)
	index := filepath.Join(strings.TrimSpace(out), "cyrus.index")
	noError(t, os.Rename(index, index+".lost"))
	s.refused(t, "cannot open user.lee.work", "backend", "return", s.be1.Server, "--discard", "--yes")
	noError(t, os.Rename(index+".lost", index))
	s.ctl(t, "backend", "return", s.be1.Server, "--discard", "--yes")
	s.wantCopies(t, s.be2, "lee", "INBOX.work", 1, "late")
	if left := s.as(t, s.be1, "cyrus", `LIST "" *`); left != "" {
		t.Errorf("after the discard be1 has:\n%s", left)
	}
}
