//go:build cyrus

package moves

import (
	"strings"
	"testing"

	"murder/cluster/pairs/pairstatus"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/dialogue"
	"murder/test/kit/harness"
	"murder/test/kit/safety"
)

func requireJournal(t *testing.T) {
	cyrus.Require(t)
	if !cyrus.AtLeast(t, 3, 6) {
		t.Skip("a failover keeps no journal before Cyrus 3.6")
	}
}

// A coordinator hangs from before the failover until after the return. Meanwhile users purge mail, and are moved, renamed or deleted.
func TestFailoverNeedsNoMUPDATE(t *testing.T) {
	t.Parallel()
	requireJournal(t)
	users := []string{"kim", "lee", "max", "ned"}
	s := returnSite{startPairSite(t, harness.Options{Coordinators: 3, Frontends: 1},
		cyrus.Options{Users: append(users, "pam"), Backends: 3, NoPush: true, Conf: map[string][]string{"be1": replicateToBe2}})}
	mupdate, err := dialogue.Listen(s.be2.Addr(0), s.Addr("c1", "mupdate"))
	noError(t, err)
	defer mupdate.Close()
	noError(t, s.be2.SetMupdate(mupdate.Addr()))
	noError(t, s.be2.Restart())

	s.declareAsync(t, s.be1.Server, s.be2.Server)
	for _, user := range users {
		s.as(t, s.be1, "cyrus", "CREATE user."+user, "CREATE user."+user+".work")
		s.put(t, s.be1, user, "INBOX", "purged")
	}
	s.replay(t)
	for _, user := range users[:3] {
		s.put(t, s.be1, user, "INBOX", "late")
	}

	noError(t, s.Pause("c3"))
	defer func() { noError(t, s.Resume("c3")) }()
	s.be1.Kill()
	s.refused(t, "coordinator c3 does not respond", "backend", "fail-over", s.be1.Server, "--is-off")
	mupdate.Take()
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	for _, user := range users {
		s.as(t, s.be2, user, "SELECT INBOX", `STORE 1 +FLAGS \Deleted`, "EXPUNGE")
		reply, err := pairDeliver(s.Addr("f1", "lmtp"), user, "after")
		noError(t, err)
		noError(t, pairCheck(reply.Code == 250, reply))
	}
	if lines := mupdate.Take(); len(lines) > 0 {
		t.Errorf("the failover, logins or deliveries made Cyrus connect to MUPDATE: %v", lines)
	}

	s.exec(t, s.be2, "cyr_expire", "-E", "0", "-X", "0")
	s.as(t, s.be2, "cyrus", "XFER user.lee be3.rig.test", "RENAME user.max user.pam", "SETACL user.ned cyrus x", "DELETE user.ned")
	noError(t, s.be1.Start())
	s.refused(t, "WARNING: coordinator c3 does not respond", "backend", "return", s.be1.Server)
	s.ctl(t, "backend", "return", s.be1.Server, "--yes")
	for _, user := range []string{"kim", "lee", "pam"} {
		s.wantMail(t, user, "INBOX", "after", "late")
	}
	if left := s.as(t, s.be2, "cyrus", `SYNCGET ANNOTATION ""`); left != "" {
		t.Errorf("the journal is not empty: %s", left)
	}
}

// The leader empties the journal without a return. An attempt that is repeated before that adds no second gap.
func TestFailoverJournalBecomesNotes(t *testing.T) {
	t.Parallel()
	requireJournal(t)
	s := startReturnSite(t, "kim")
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.put(t, s.be1, "kim", "INBOX", "early")
	s.replay(t)
	s.failOver(t)
	pairAwait(t, "the journal is empty", func() error {
		left := s.as(t, s.be2, "cyrus", `SYNCGET ANNOTATION ""`)
		return pairCheck(left == "", left)
	})
	wantIn(t, s.as(t, s.be2, "cyrus", "SYNCGET MAILBOXES (user.kim)"), "/vendor/murder/failover/")

	settings := backend.Settings{Host: s.be2.Host, Ports: map[backend.Service]int{backend.IMAP: cyrus.IMAPPort}, TLS: backend.NoTLS,
		Authname: "cyrus", Password: "labpass"}
	c, err := cyrusadmin.Dialer{Authname: "cyrus", Settings: func(mbox.Server) (backend.Settings, error) { return settings, nil }}.Dial(t.Context(), "be2")
	noError(t, err)
	defer c.Close()
	next, acls := cyrussync.Failover{Backend: "other", At: 42}, map[mbox.Name]mbox.ACL{"user.kim": ""}
	_, err = cyrussync.Takeover{Failover: next, ToJournal: true}.Prepare(t.Context(), c, "user.kim", acls)
	noError(t, err)
	_, err = next.TakeOver(t.Context(), c, "user.kim", acls)
	noError(t, err)
	if got := s.as(t, s.be2, "cyrus", "SYNCGET MAILBOXES (user.kim)"); !strings.Contains(got, "LAST_UID 200001 ") || !strings.Contains(got, "42 100001/") {
		t.Errorf("%sthe repeated attempt has ignored the journal: %s", safety.If(true), got)
	}
}

// A return makes Cyrus connect to MUPDATE for each user, so it does not start by itself while that could block the others.
func TestAutomaticReturnWaitsForAHungCoordinator(t *testing.T) {
	t.Parallel()
	s := startAutoSite(t, harness.Options{Coordinators: 3, Frontends: 1}, cyrus.Options{Users: []string{"kim"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	s.be1.Kill()
	noError(t, s.Pause("c3"))
	s.awaitDelivery(t, "kim", "after")

	s.status(t, s.be1, "the return begins", func(st pairstatus.Status) bool { return st.State == pairstatus.StateReturned })
	noError(t, s.be1.Start())
	s.awaitDoctor(t, "skips this wait")

	noError(t, s.Resume("c3"))
	s.status(t, s.be2, "be1 is the replica", func(st pairstatus.Status) bool { return st.Replica == s.be1.Server })
	s.awaitReplicated(t)
}
