//go:build cyrus

package moves

import (
	"testing"

	"murder/internal/cyrustool"
	"murder/test/cyrus"
)

// failOverWithoutSpool leaves be1 running with an empty spool, and returns the old one. Only that has lee, and kim's late mail.
func (s returnSite) failOverWithoutSpool(t *testing.T) cyrus.Volume {
	t.Helper()
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.work", "CREATE user.kim.empty", "CREATE user.kim.gone", "CREATE user.kim.old",
		"SETQUOTA user.kim (STORAGE 9000)", "CREATE user.max", "CREATE notices", "SETACL notices anyone lrswip")
	for _, mailbox := range []string{"INBOX", "INBOX.work", "INBOX.gone", "INBOX.old", "notices"} {
		s.put(t, s.be1, "kim", mailbox, "early")
	}
	s.as(t, s.be1, "kim", "DELETE INBOX.gone")
	s.replay(t)
	s.put(t, s.be1, "kim", "INBOX", "late")
	s.as(t, s.be1, "cyrus", "CREATE user.lee")
	s.put(t, s.be1, "lee", "INBOX", "late")

	s.failOver(t)
	s.put(t, s.be2, "kim", "INBOX", "after")
	s.as(t, s.be2, "cyrus", "RENAME user.kim.old user.kim.new", "RENAME user.max user.mia")

	noError(t, s.be1.Stop())
	spool := must[cyrus.Volume](t)(s.be1.Snapshot(cyrus.Spool))
	noError(t, s.be1.Erase(cyrus.Spool))
	noError(t, s.be1.Start())
	return spool
}

func TestReturnWithANewSpool(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--rejoin", "--discard"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			s := startReturnSite(t, "kim", "lee")
			s.failOverWithoutSpool(t)
			command, printed := []string{"backend", "return", s.be1.Server, flag, "--yes"}, "murderctl backend return "+s.be1.Server+" "+flag

			s.refused(t, cyrustool.Command("reconstruct")+" there; then "+printed, command...)
			t.Log(s.be1.Exec("reconstruct"))
			s.refused(t, printed+" --spool-lost", command...)
			out, _ := s.Murderctl(t.Context(), s.at, "doctor", "-o", "json") // it exits with 1
			wantIn(t, string(out), "on "+s.be1.Server+", stop Cyrus", printed+" --spool-lost")
			s.ctl(t, append(command, "--spool-lost")...)

			s.AwaitEqual(t)
			s.wantMail(t, "kim", "INBOX", "early", "after")
			s.deliver(t, "lee", "new", 250)
			if flag == "--discard" {
				s.declareAsync(t, s.be2.Server, s.be1.Server)
				s.exec(t, s.be2, "sync_client", "-L", "-S", s.be1.Server, "-m", "user.kim", "user.kim.work", "user.kim.new", "notices")
			}
			for _, mailbox := range []string{"INBOX", "INBOX.work", "INBOX.new", "notices"} {
				s.wantCopies(t, s.be1, "kim", mailbox, 1, "early")
				if s.statusItem(t, s.be1, "kim", mailbox, "UIDVALIDITY") != s.statusItem(t, s.be2, "kim", mailbox, "UIDVALIDITY") {
					t.Errorf("%s has another UIDVALIDITY on the replica", mailbox)
				}
			}
			s.exec(t, s.be2, "sync_client", "-L", "-S", s.be1.Server, "-A")
			s.wantCopies(t, s.be1, "lee", "INBOX", 1, "new")
			t.Log(s.exec(t, s.be1, "quota", "-f"))
		})
	}
}

func TestReturnWithAnUnmountedSpool(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee")
	spool := s.failOverWithoutSpool(t)
	rejoin := []string{"backend", "return", s.be1.Server, "--rejoin", "--yes"}

	s.refused(t, "mount its partition", rejoin...)
	s.refused(t, "mount its partition", append(rejoin, "--spool-lost")...)
	t.Log(s.be1.Exec("reconstruct")) // by mistake
	s.refused(t, "mount the spool", rejoin...)
	s.deliver(t, "lee", "deferred", 451)

	noError(t, s.be1.Stop())
	noError(t, s.be1.Mount(spool))
	noError(t, s.be1.Start())
	t.Log(s.be1.Exec("reconstruct"))
	s.ctl(t, rejoin...)
	s.AwaitEqual(t)
	s.wantMail(t, "kim", "INBOX", "early", "after", "late")
	s.wantMail(t, "lee", "INBOX", "late")
	s.wantCopies(t, s.be1, "kim", "INBOX", 1, "early", "after", "late")
	if s.statusItem(t, s.be1, "kim", "INBOX", "UIDVALIDITY") != s.statusItem(t, s.be2, "kim", "INBOX", "UIDVALIDITY") {
		t.Error("the inbox has another UIDVALIDITY on the replica")
	}
}
