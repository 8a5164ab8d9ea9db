//go:build cyrus

package moves

import (
	"testing"

	"murder/cluster/pairs/supervisor"
	"murder/internal/cyrustool"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// addMetapartition lets the index files survive the spool, so that the mailboxes still open, and equal their copies.
func addMetapartition(t *testing.T, n *cyrus.Node, imapdConf, cyrusConf string) {
	t.Helper()
	noError(t, n.Extend(imapdConf+metapartitionOptions(n), cyrusConf))
	noError(t, n.Restart())
}

func metapartitionOptions(n *cyrus.Node) string {
	return "metapartition-default: " + n.Dir() + "/meta\nmetapartition_files: header index cache expunge squat annotations\n"
}

func TestReplicaWithoutMessageFiles(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim"}})
	addMetapartition(t, s.be2, s.imapdConf, s.cyrusConf)
	s.as(t, s.be1, "cyrus", "CREATE user.kim default")
	returnSite{s.pairSite}.put(t, s.be1, "kim", "INBOX", "early")
	s.awaitReplicated(t)

	// Cyrus keeps running: after a restart, the files of mail as new as this would be repaired.
	s.awaitLag(t, "the files have been checked", func(l supervisor.Lag) bool { return l.Unchecked == "" })
	runScript(t, `find "$1/spool" -name '[0-9]*.' -delete`, s.be2.Dir())
	returnSite{s.pairSite}.put(t, s.be1, "kim", "INBOX", "after")
	s.awaitReplicated(t)

	const fault = "lacks the message files of most sampled mailboxes, such as user.kim"
	s.refused(t, fault, "backend", "switch-over", s.be1.Server, "--now")
	noError(t, s.be1.Stop())
	s.refused(t, fault, "backend", "fail-over", s.be1.Server)
}

func TestRejoinWithoutMessageFiles(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee")
	addMetapartition(t, s.be1, "", "")
	for _, user := range []string{"kim", "lee"} {
		s.as(t, s.be1, "cyrus", "CREATE user."+user+" default")
		s.put(t, s.be1, user, "INBOX", "early")
	}
	s.replay(t)
	s.failOver(t)
	s.put(t, s.be2, "kim", "INBOX", "after")

	noError(t, s.be1.Stop())
	noError(t, s.be1.Erase(cyrus.Spool))
	noError(t, s.be1.Start())
	rejoin := []string{"backend", "return", s.be1.Server, "--rejoin", "--spool-lost", "--yes"}
	s.refused(t, cyrustool.Command("reconstruct")+" there", rejoin...)

	t.Log(s.be1.Exec("reconstruct"))
	s.ctl(t, rejoin...)
	s.wantCopies(t, s.be1, "kim", "INBOX", 1, "early", "after")
	s.wantCopies(t, s.be1, "lee", "INBOX", 1, "early")
	s.wantMail(t, "kim", "INBOX", "early", "after")
}
