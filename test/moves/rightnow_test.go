//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// sync_client is stopped, so a message reaches the replica only if lmtpd has replicated it. Mail never pauses for long enough
// that Cyrus would reconnect without the frontend's help.
func TestSynchronousReplicationResumes(t *testing.T) {
	t.Parallel()
	cyrus.Require(t)
	if !cyrus.AtLeast(t, 3, 4) {
		t.Skip("sync_rightnow_channel needs Cyrus 3.4")
	}
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1},
		cyrus.Options{Users: []string{"kim"}, NoPush: true, Conf: map[string][]string{"": {synchronous}}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.awaitReplicated(t)
	noError(t, s.be1.Extend(s.imapdConf, ""))
	noError(t, s.be1.Restart())

	awaitSynchronous := func(after string) {
		t.Helper()
		began := time.Now()
		since, inARow := began, 0
		pairAwait(t, "every acknowledged message is on the replica after "+after, func() error {
			id := fmt.Sprint("synchronous.", time.Now().UnixNano())
			reply, err := pairDeliver(s.Addr("f1", "lmtp"), "kim", id)
			if err != nil || reply.Code != 250 {
				return fmt.Errorf("%v: %w", reply, err)
			}
			inARow++
			if !strings.Contains(s.as(t, s.be2, "kim", "EXAMINE INBOX", "UID FETCH * BODY.PEEK[HEADER.FIELDS (SUBJECT)]"), id) {
				since, inARow = time.Now(), 0
			}
			return pairCheck(inARow == 10, "the replica last lacked a message at "+since.String())
		})
		t.Logf("synchronous %v after %s", since.Sub(began), after)
	}
	awaitSynchronous("the start")

	noError(t, s.be2.Restart())
	awaitSynchronous("a restart of the replica")

	noError(t, s.Stop("c1"))
	noError(t, s.Start("c1"))
	awaitSynchronous("a restart of the coordinator")
}
