//go:build cyrus

package moves

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// provisionSite has virtual domains, and frontends without an administrator's rights on the backends.
type provisionSite struct {
	*pairSite
	unix bool
}

func provisionOptions(unix bool, settings ...string) (harness.Options, cyrus.Options) {
	h := harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--user", "ann@other.test:labpass"}}
	for _, setting := range append(settings, "namespace.virtdomains=true", "namespace.defaultdomain=rig.test") {
		h.Args = append(h.Args, "--set", setting)
	}
	return h, cyrus.Options{Users: []string{"jane", "jane.doe", "boss"}, Unix: unix, NoPush: true, LeastRights: true,
		Conf: map[string][]string{"": {"virtdomains: userid", "defaultdomain: rig.test"}}}
}

// wantOutput runs a command line. Runs of white space in its output count as one space.
func (s provisionSite) wantOutput(t *testing.T, line string, want ...string) {
	t.Helper()
	wantPhrases(t, line, s.ctl(t, strings.Fields(line)...), want)
}

func (s provisionSite) wantRefusal(t *testing.T, line string, want ...string) {
	t.Helper()
	_, err := s.Murderctl(t.Context(), s.at, strings.Fields(line)...)
	if err == nil {
		t.Fatalf("%s has succeeded", line)
	}
	wantPhrases(t, line, strings.Replace(err.Error(), line, "", 1), want)
}

func (s provisionSite) wantStatus(t *testing.T, user string, want ...string) {
	t.Helper()
	s.AwaitEqual(t)
	out, _ := s.Murderctl(t.Context(), s.at, "user", "status", user) // it exits with 1 for a user who has no inbox
	wantPhrases(t, "user status "+user, string(out), want)
}

func wantPhrases(t *testing.T, what, text string, want []string) {
	t.Helper()
	t.Logf("%s\n%s", what, text)
	for _, phrase := range want {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), phrase) {
			t.Errorf("%s: %q is missing", what, phrase)
		}
	}
}

// keepsMap checks that some steps leave the map as it was.
func (s provisionSite) keepsMap(t *testing.T, steps func()) {
	t.Helper()
	before := s.ctl(t, "mailbox", "list", "--consistent", "-o", "plain")
	steps()
	if after := s.ctl(t, "mailbox", "list", "--consistent", "-o", "plain"); after != before {
		t.Errorf("the map has changed from\n%s\nto\n%s", before, after)
	}
}

// asAdmin runs commands at the frontend. They are written with "/" as the separator.
func (s provisionSite) asAdmin(t *testing.T, commands ...string) string {
	t.Helper()
	if !s.unix {
		for i := range commands {
			commands[i] = strings.ReplaceAll(commands[i], "/", ".")
		}
	}
	out, err := s.viaFrontend(t, "cyrus", commands...)
	noError(t, err)
	return out
}

func listFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "staff.csv")
	noError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestProvisioning(t *testing.T) {
	t.Parallel()
	for name, unix := range map[string]bool{"dots": false, "slashes": true} {
		t.Run(name, func(t *testing.T) {
			h, o := provisionOptions(unix, `f1/imap.place_on=["be1.rig.test"]`, "f1/imap.place.temps.match=temp", `f1/imap.place.temps.on=["be2.rig.test"]`)
			o.Conf["be2"] = []string{"delete_mode: immediate", "autocreate_quota: 1024", "autocreate_inbox_folders: Sent"}
			s := provisionSite{startPairSite(t, h, o), unix}

			t.Run("user", s.testUser)
			t.Run("domain", s.testDomain)
			t.Run("shared", s.testShared)
			t.Run("list", s.testList)
			t.Run("permanent", s.testPermanent)
			t.Run("moving", s.testMoving)
			t.Run("frontend", s.testFrontend)
			t.Run("outage", s.testOutage)
		})
	}
}

func (s provisionSite) testUser(t *testing.T) {
	s.wantOutput(t, "mailbox create Jane@Rig.Test --quota 2G", "user.jane be1.rig.test 0 KiB 2 GiB")
	s.wantRefusal(t, "mailbox create jane", "already exists on be1")
	s.wantOutput(t, "mailbox create user/jane/Entwürfe", "user.jane.Entw&APw-rfe be1")
	s.deliver(t, "jane", "welcome", 250)

	s.asAdmin(t, "SETQUOTA user/jane (STORAGE 100 MESSAGE 77)")
	s.wantOutput(t, "mailbox quota jane none", "KiB none")
	s.wantOutput(t, "mailbox quota jane 1,5gb", "1.5 GiB")
	wantPhrases(t, "GETQUOTA", s.asAdmin(t, "GETQUOTA user/jane"), []string{" 1572864 MESSAGE 1 77"})

	s.ctl(t, "user", "lock", "jane", "--reason", "phished")
	s.wantRefusal(t, "mailbox rename jane jane.doe --yes", "jane is locked")
	s.ctl(t, "user", "unlock", "jane")
	s.keepsMap(t, func() { s.wantRefusal(t, "mailbox rename jane jane.doe", "2 folders", "repeat with --yes") })
	s.wantOutput(t, "mailbox rename jane jane.doe --yes", "user.jane user.jane^doe")
	s.wantStatus(t, "jane", "renamed", "jane.doe")
	s.wantRefusal(t, "mailbox quota jane", "no user or mailbox")
	s.wantOutput(t, "mailbox quota jane.doe", "1.5 GiB")
	s.wantMail(t, "jane.doe", "INBOX", "welcome")

	s.keepsMap(t, func() { s.wantRefusal(t, "mailbox delete jane.doe", "This can be undone", "quota (1.5 GiB)") })
	s.ctl(t, "mailbox", "create", "user/jane.doe/Later")
	s.wantRefusal(t, "mailbox delete jane.doe --yes", "the plan has changed")
	s.wantOutput(t, "mailbox delete jane.doe --yes -o json", `"undoable": true`, `"applied": true`)
	s.wantStatus(t, "jane.doe", "deleted", "mailbox undelete")
	s.wantNoAccess(t, "jane.doe", "INBOX")
	s.wantRefusal(t, "mailbox create jane.doe", "mailbox undelete", "--reuse-name")
	s.wantOutput(t, "mailbox undelete jane.doe --yes", "Later", "Entw")
	s.wantMail(t, "jane.doe", "INBOX", "welcome")
	s.wantOutput(t, "mailbox quota jane.doe 1G", "1 GiB")

	s.wantOutput(t, "events --kind admin", "was created (on be1.rig.test, quota 2 GiB)", "was renamed (to user.jane^doe)",
		"was given a quota (limit 1.5 GiB, previously none)", "was deleted (on be1.rig.test, 3 folders")
}

func (s provisionSite) testDomain(t *testing.T) {
	s.wantOutput(t, "mailbox create Anne@Other.Test --quota 10M", "other.test!user.anne be1.rig.test 0 KiB 10 MiB")
	s.deliver(t, "anne@other.test", "hello", 250)
	s.wantOutput(t, "mailbox rename anne@other.test ann@other.test --yes", "other.test!user.ann be1")
	s.wantOutput(t, "mailbox delete ann@other.test --yes", "other.test!user.ann be1")
	s.ctl(t, "mailbox", "undelete", "ann@other.test", "--yes")
	s.wantMail(t, "ann@other.test", "INBOX", "hello")

	s.wantOutput(t, "mailbox create --shared news@other.test --quota 1M", "other.test!news be1.rig.test 0 KiB 1 MiB")
	s.wantOutput(t, "mailbox delete news@other.test --yes", "other.test!news be1")
}

func (s provisionSite) testShared(t *testing.T) {
	s.wantOutput(t, "mailbox create --shared sales/Köln sales --quota 5M", "sales be1", "sales.K&APY-ln be1")
	s.asAdmin(t, "SETACL sales cyrus lrswi", "APPEND sales {16+}\r\nSubject: a\r\n\r\n\r\n")
	s.wantOutput(t, "mailbox rename sales team --yes", "sales team be1.rig.test 2")
	s.wantOutput(t, "mailbox quota team", "5 MiB")
	s.wantOutput(t, "mailbox quota team/Köln", "5 MiB")

	s.ctl(t, "mailbox", "create", "team")
	s.wantRefusal(t, "mailbox delete team --yes", "/team for the shared mailbox, or user/team for the user")
	s.wantOutput(t, "mailbox delete --shared team --yes", "team be1.rig.test 2")
	s.wantOutput(t, "mailbox undelete team --yes", "team.K&APY-ln")
	s.wantMail(t, "cyrus", "team", "a")
}

func (s provisionSite) testList(t *testing.T) {
	bad := listFile(t, "user;quota;backend\r\nboss;1G\r\nBob Smith;1G\r\ncarl;lots\r\nBOSS\r\ndora;;be9\r\njane.doe\r\n")
	good := listFile(t, "\uFEFFName;Login;Quota (GB)\r\n\"Boss; The\";boss;0,5\r\n;;\r\nTemp;temp1;\r\nJane;jane.doe;9\r\n")
	s.keepsMap(t, func() {
		s.wantRefusal(t, "mailbox create --yes --file "+bad, "line 3:", "line 4:", "line 5:", "line 6:", "line 7:")
		s.wantRefusal(t, "mailbox create --skip-existing --file "+good, "No account yet for temp1.", "repeat with --yes")
	})

	// The quota and the folder of temp1 come from its backend's autocreate options.
	s.wantOutput(t, "mailbox create --skip-existing --yes --file "+good, "user.boss be1.rig.test 0 KiB 512 MiB", "user.temp1 be2.rig.test 0 KiB 1 MiB")
	s.wantOutput(t, "mailbox list user.temp1.*", "user.temp1.Sent")
	s.wantOutput(t, "mailbox quota jane.doe", "1 GiB")
}

func (s provisionSite) testPermanent(t *testing.T) {
	s.keepsMap(t, func() {
		s.ctl(t, "mailbox", "create", "temp2")
		s.ctl(t, "mailbox", "create", "--shared", "temps", "temps/a")
		s.wantRefusal(t, "mailbox delete temp2 --yes", "CANNOT be undone: be2.rig.test has delete_mode: immediate", "nothing was deleted")
		s.wantOutput(t, "mailbox delete temp2 --yes --permanent -o json", `"undoable": false`, `"applied": true`)
		s.ctl(t, "mailbox", "delete", "temps", "--yes", "--permanent")
	})
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		if left := s.as(t, n, "cyrus", `LIST "" *murder-probe*`, `LIST "" *temp2*`); left != "" {
			t.Errorf("%s still has %s", n.Name, left)
		}
	}
}

func (s provisionSite) testMoving(t *testing.T) {
	s.wantRefusal(t, "move user --to be2 --yes --file "+listFile(t, "boss\r\nnobody\r\n"), "line 2: there is no user nobody")
	s.wantOutput(t, "mailbox quota boss 1G", "be1")

	s.ctl(t, "move", "user", "--to", "be2", "--yes", "--detach", "--window", laterWindow(), "--file", listFile(t, "Login,Room\r\nBoss,12\r\n"))
	for _, line := range []string{"delete boss --yes", "rename boss chief --yes", "quota boss 2G", "create user/boss/New"} {
		s.wantRefusal(t, "mailbox "+line, "user.boss is being moved")
	}
}

// laterWindow is a time of day that no test reaches.
func laterWindow() string {
	return time.Now().Add(6*time.Hour).Format("15:04-") + time.Now().Add(7*time.Hour).Format("15:04")
}

func (s provisionSite) testFrontend(t *testing.T) {
	s.at = "f1"
	for _, line := range []string{"create eve", "rename temp1 eve --yes", "delete temp1 --yes --permanent", "quota temp1 1G"} {
		s.wantRefusal(t, "mailbox "+line, "run the command on a coordinator")
	}
	s.at = "c1"

	_, err := s.viaFrontend(t, "jane.doe", "SETACL INBOX boss lr")
	noError(t, err)
	s.asAdmin(t, "CREATE user/old", "RENAME user/old user/new", "SETACL user/new cyrus x", "DELETE user/new")
	if _, err := s.viaFrontend(t, "cyrus", "DELETE absent"); err == nil {
		t.Error("an absent mailbox was deleted")
	}
	pairAwait(t, "the last change is in the audit log", func() error {
		out := s.ctl(t, "events", "--kind", "admin", "--by", "cyrus")
		return pairCheck(strings.Contains(out, "could not be deleted"), out)
	})
	s.wantOutput(t, "events --kind admin --by cyrus", "user.old was created", "user.old was renamed (to user.new)",
		"(for cyrus, rights x)", "user.new was deleted", "(STORAGE 100 MESSAGE 77)")
	if out := s.ctl(t, "events", "--kind", "admin"); strings.Contains(out, "for boss") {
		t.Errorf("a user's own change is in the audit log:\n%s", out)
	}
}

func (s provisionSite) testOutage(t *testing.T) {
	if s.unix { // once is enough, because it waits for the login's timeout
		noError(t, s.be2.Pause())
		s.wantRefusal(t, "mailbox quota temp1 1G", "be2.rig.test: it did not respond in time", "backend check be2.rig.test")
		s.wantOutput(t, "mailbox create fay", "user.fay be1")
		noError(t, s.be2.Resume())
	}

	noError(t, s.be2.Stop())
	s.keepsMap(t, func() {
		s.wantRefusal(t, "mailbox create eve temp3", "be2.rig.test cannot be reached")
		s.wantRefusal(t, "mailbox delete temp1 --yes --permanent", "backend check be2.rig.test")
	})
}

// A switchover compares both servers, and then the former replica must have every change.
func TestProvisioningWithAReplica(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"delayed", "immediate"} {
		t.Run(mode, func(t *testing.T) {
			h, o := provisionOptions(true)
			o.Conf[""] = append(o.Conf[""], "delete_mode: "+mode)
			s := provisionSite{startRelaySite(t, h, o).pairSite, true}
			replicated := func(line string, want ...string) {
				s.wantOutput(t, "mailbox "+line, want...)
				s.awaitReplicated(t)
			}

			s.wantRefusal(t, "mailbox create jane --backend be2", "is a replica")
			replicated("create jane boss ann@other.test --quota 1G", "user.jane be1", "user.boss be1", "user.ann be1")
			replicated("create --shared sales old old/sub --quota 3M")
			s.deliver(t, "jane", "first", 250)
			s.deliver(t, "boss", "second", 250)
			s.as(t, s.be1, "jane", "CREATE Lists", "SUBSCRIBE Lists")
			replicated("quota jane 2G")
			replicated("rename jane jane.doe --yes")
			replicated("rename sales team --yes")
			replicated("delete ann@other.test --yes --permanent")
			replicated("delete old --yes --permanent")
			if mode == "delayed" {
				replicated("delete boss --yes")
				replicated("undelete boss --yes")
			}
			if left := s.as(t, s.be2, "cyrus", `LIST "" user/ann*`, `LIST "" user/jane`, `LIST "" old*`, `LIST "" user/murder-probe*`); left != "" {
				t.Errorf("the replica still has %s", left)
			}

			s.ctl(t, "backend", "switch-over", "be1", "--yes", "--now")
			s.wantMail(t, "jane.doe", "INBOX", "first")
			s.wantMail(t, "boss", "INBOX", "second")
			wantPhrases(t, "LSUB", s.as(t, s.be2, "jane.doe", `LSUB "" *`), []string{"Lists"})
			s.wantOutput(t, "mailbox quota jane.doe", "be2.rig.test", "2 GiB")
			s.wantOutput(t, "mailbox quota team", "be2.rig.test", "3 MiB")
			s.wantOutput(t, "mailbox create eve", "user.eve be2")
		})
	}
}

// The coordinator would create user.jane@other^test, which no frontend looks for.
func TestProvisioningNeedsTheFrontendsNamespace(t *testing.T) {
	t.Parallel()
	s := startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", "f1/namespace.virtdomains=true"}}, cyrus.Options{NoPush: true})
	pairAwait(t, "the plan is refused", func() error {
		_, err := s.Murderctl(t.Context(), "c1", "mailbox", "create", "--file", listFile(t, "jane@other.test"))
		return pairCheck(err != nil && strings.Contains(err.Error(), "copy their [namespace] section"), err)
	})
}
