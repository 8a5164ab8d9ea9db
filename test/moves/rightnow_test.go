//go:build cyrus

package moves

import (
	"fmt"
	"regexp"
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

	agent := fmt.Sprintf("[mupdate]\nlisten = [%q]\n[replication]\nlisten = [%q]\n", s.be1.Addr(3906), s.be1.Addr(2006))
	noError(t, s.Join(t.Context(), "a1", "agent", s.be1.Host, agent))
	others := regexp.MustCompile(`(?m)^sync_(host|port): .*\n`).ReplaceAllString(s.imapdConf, "")
	noError(t, s.be1.Extend(others+"sync_host: "+s.be1.Host+"\nsync_port: 2006\n", ""))
	noError(t, s.be1.Restart())
	awaitSynchronous("the change to an agent")

	noError(t, s.Stop("a1"))
	noError(t, s.Start("a1"))
	awaitSynchronous("a restart of the agent")
}
