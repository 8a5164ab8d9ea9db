//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"murder/internal/auth/authtest"
	"murder/internal/cyrusadmin"
	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

// reuseSite has its users on be1, whose replica is be2. be1 and the other backend each have a shared mailbox,
// and a user of the same name.
type reuseSite struct {
	provisionSite
	other *cyrus.Node
	apps  string
}

func TestReusedNameInheritsNothing(t *testing.T) {
	t.Parallel()
	for layout, legacy := range map[string]string{"by ID": "no", "by name": "yes"} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			apps := filepath.Join(t.TempDir(), "apps")
			h, o := provisionOptions(true, "f1/users.app_passwords="+apps)
			o.Backends, o.Users = 3, append(o.Users, "kim", "kim2", "lee", "lee2", "pat2", "bob")
			o.Conf[""] = append(o.Conf[""], "mailbox_legacy_dirs: "+legacy, "defaultacl: anyone lrsi")
			pair := startRelaySite(t, h, o)
			s := reuseSite{provisionSite{pair.pairSite, true}, pair.rig.Node("be3"), apps}
			for _, n := range []*cyrus.Node{s.be1, s.other} {
				s.as(t, n, "cyrus", "CREATE user/"+s.sharedOn(n), "SETACL user/"+s.sharedOn(n)+" anyone lr",
					"CREATE "+s.sharedOn(n), "APPEND "+s.sharedOn(n)+" {16+}\r\nSubject: a\r\n\r\n\r\n")
			}

			t.Run("rename", s.testRename)
			t.Run("deletion", s.testDeletion)
			t.Run("rename at the backend", s.testRenameAtBackend)
			t.Run("rename at a frontend", s.testRenameAtFrontend)
			t.Run("other people", s.testOthersKeepTheirs)
			t.Run("shared quota", s.testSharedQuota)
			t.Run("outage", s.testGrantDuringOutage)
		})
	}
}

func (s reuseSite) sharedOn(n *cyrus.Node) string {
	if n == s.other {
		return "far"
	}
	return "near"
}

// annotatesShared is false where that can crash imapd.
func (s reuseSite) annotatesShared(t *testing.T) bool {
	return !cyrusadmin.VersionIn(s.as(t, s.be1, "cyrus", "ID NIL")).OlderSeries(cyrusadmin.Version{3, 10})
}

// furnish creates a user who has one of everything.
func (s reuseSite) furnish(t *testing.T, user string) {
	s.ctl(t, "mailbox", "create", user, "--backend", "be1", "--quota", "777K")
	s.as(t, s.be1, user, "CREATE Diary", "SUBSCRIBE Diary", `SETMETADATA INBOX (/private/comment "on-inbox")`)
	_, err := mailuser.User{Name: user}.Sieve(s.be1.Addr(cyrus.SievePort), `PUTSCRIPT "filter" "keep;"`, `SETACTIVE "filter"`)
	noError(t, err)

	for _, n := range []*cyrus.Node{s.be1, s.other} {
		name := s.sharedOn(n)
		s.as(t, n, "cyrus", "SETACL "+name+" "+user+" w", "SETACL "+name+" -"+user+" i", "SETACL user/"+name+" "+user+" p")
		s.as(t, n, user, `SETMETADATA "Other Users/`+name+`" (/private/comment "on-other")`)
		name = `"Shared Folders/` + name + `"`
		s.as(t, n, user, `SETMETADATA "" (/private/comment "on-server")`, "SELECT "+name, `STORE 1 +FLAGS (\Seen)`, "CLOSE")
		if s.annotatesShared(t) {
			s.as(t, n, user, "SETMETADATA "+name+` (/private/comment "on-shared")`)
		}
	}
	s.awaitReplicated(t)
}

// wantFurnished checks on all servers that a user has everything from furnish, or nothing.
func (s reuseSite) wantFurnished(t *testing.T, user string, want bool) {
	t.Helper()
	s.awaitReplicated(t)
	for _, n := range []*cyrus.Node{s.be1, s.be2, s.other} {
		name := `"Shared Folders/` + s.sharedOn(n) + `"`
		marks := []string{"on-server", "on-other", "UNSEEN 0", " " + user + " w", " -" + user + " i"}
		found := s.as(t, n, "cyrus", "GETACL "+s.sharedOn(n)) +
			s.as(t, n, user, `GETMETADATA "" /private/comment`, "GETMETADATA "+name+" /private/comment", "STATUS "+name+" (UNSEEN)")
		found += s.as(t, n, user, `GETMETADATA "Other Users/`+s.sharedOn(n)+`" /private/comment`)
		if s.annotatesShared(t) {
			marks = append(marks, "on-shared")
		}
		if n != s.other {
			scripts, err := mailuser.User{Name: user}.Sieve(n.Addr(cyrus.SievePort), "LISTSCRIPTS")
			noError(t, err)
			found += scripts + s.as(t, n, user, `LSUB "" *`, `LIST (SUBSCRIBED) "" *`, "GETQUOTAROOT INBOX", "GETMETADATA INBOX /private/comment")
			marks = append(marks, "filter", " 777)", "on-inbox")
		}
		if n != s.other || !want {
			marks = append(marks, "Diary")
		}

		wrong := slices.DeleteFunc(marks, func(mark string) bool { return strings.Contains(found, mark) == want })
		if len(wrong) > 0 {
			t.Errorf("%s on %s: want %t for %q in\n%s", user, n.Name, want, wrong, found)
		}
	}
}

func (s reuseSite) testRename(t *testing.T) {
	s.furnish(t, "jane")
	s.wantFurnished(t, "jane", true)
	s.ctl(t, "user", "app-password", "add", "jane", "--label", "phone", "--file", s.apps)

	s.wantRefusal(t, "mailbox rename jane jane.doe", "jane.doe gets the rights of jane on far (w)", "keeps its app passwords")
	s.wantNoLeftovers(t, "mailbox rename jane jane.doe --yes")
	s.awaitReplicated(t)
	s.wantOutput(t, s.printed(t, "mailbox create jane", "user app-password remove"))
	s.wantOutput(t, "mailbox create jane", "user.jane be1") // although the other backend has fewer mailboxes

	s.wantFurnished(t, "jane", false)
	s.wantFurnished(t, "jane.doe", true)
}

func (s reuseSite) wantNoLeftovers(t *testing.T, line string) {
	t.Helper()
	if out := s.ctl(t, strings.Fields(line+" -o json")...); strings.Contains(out, "may keep") {
		t.Errorf("%s: %s", line, out)
	}
}

func (s reuseSite) testDeletion(t *testing.T) {
	s.furnish(t, "boss")
	s.as(t, s.be1, "cyrus", "CREATE gone", "SETACL gone boss w")
	s.ctl(t, "mailbox", "delete", "gone", "--yes")

	s.wantRefusal(t, "mailbox delete boss", "boss loses the rights on")
	s.wantNoLeftovers(t, "mailbox delete boss --yes")
	s.wantOutput(t, "events --kind admin", "far (w), near (w)")
	s.ctl(t, "mailbox", "undelete", "gone", "--yes")
	if acls := s.asAdmin(t, "GETACL far", "GETACL gone"); strings.Contains(acls, " boss") || !strings.Contains(acls, "-boss") {
		t.Errorf("want only the negative rights: %s", acls)
	}

	s.awaitReplicated(t)
	s.wantNoLeftovers(t, "mailbox create boss --reuse-name --backend be1")
	s.wantFurnished(t, "boss", false)
}

func (s reuseSite) testRenameAtFrontend(t *testing.T) {
	s.furnish(t, "lee")
	s.asAdmin(t, "RENAME user/lee user/lee2")
	s.awaitReplicated(t)
	s.asAdmin(t, "CREATE user/lee "+s.be1.Server)

	s.wantFurnished(t, "lee", false)
	s.wantFurnished(t, "lee2", true)
}

func (s reuseSite) testRenameAtBackend(t *testing.T) {
	s.furnish(t, "kim")
	s.as(t, s.be1, "cyrus", "RENAME user/kim user/kim2")
	s.ctl(t, "mailbox", "create", "temp", "--backend", "be1")
	s.awaitReplicated(t)

	s.wantRefusal(t, "mailbox create kim", "still has rights on", "--reuse-name")
	s.wantRefusal(t, "mailbox rename temp kim --yes", "still has rights on")
	s.wantNoLeftovers(t, "mailbox rename temp kim --yes --reuse-name")
	s.wantFurnished(t, "kim", false)
	wantPhrases(t, "the renamed user", s.as(t, s.be1, "kim2", `LSUB "" *`, `STATUS "Shared Folders/near" (UNSEEN)`), []string{"Diary", "UNSEEN 0"})
}

func (s reuseSite) testOthersKeepTheirs(t *testing.T) {
	s.asAdmin(t, "SETACL near pat w") // in advance
	s.ctl(t, "mailbox", "create", "pat", "--reuse-name", "--backend", "be1")
	wantPhrases(t, "GETACL", s.asAdmin(t, "GETACL near"), []string{" pat w"})

	s.ctl(t, "mailbox", "create", "bob", "--backend", "be3")
	s.as(t, s.be1, "bob", `SELECT "Shared Folders/near"`, `STORE 1 +FLAGS (\Seen)`, "CLOSE")
	s.ctl(t, "mailbox", "rename", "pat", "pat2", "--yes")
	s.ctl(t, "mailbox", "rename", "bob", "pat", "--yes")
	wantPhrases(t, "pat2", s.as(t, s.be1, "pat2", `STATUS "Shared Folders/near" (UNSEEN)`), []string{"UNSEEN 1"})
}

func (s reuseSite) testSharedQuota(t *testing.T) {
	for i, change := range []string{"rename /q0 renamed", "delete /q1"} {
		name := fmt.Sprint("q", i)
		s.ctl(t, "mailbox", "create", "--shared", name, "--backend", "be1", "--quota", "777K")
		s.awaitReplicated(t)
		s.wantOutput(t, "mailbox "+change+" --yes")
		s.awaitReplicated(t)

		s.wantOutput(t, "mailbox create --backend be1 --shared "+name, "0 KiB none")
		s.awaitReplicated(t)
		if quota := s.as(t, s.be2, "cyrus", "GETQUOTAROOT "+name); strings.Contains(quota, "777") {
			t.Errorf("on the replica: %s", quota)
		}
	}
	s.wantOutput(t, "mailbox quota renamed", "777 KiB")
}

func (s reuseSite) testGrantDuringOutage(t *testing.T) {
	noError(t, s.other.Stop())
	s.wantRefusal(t, "mailbox delete jane.doe --yes", "on far cannot be changed now")
	s.wantOutput(t, "mailbox delete jane --yes -o json", "be3.rig.test may keep annotations")

	s.ctl(t, "mailbox", "rename", "jane.doe", "aside", "--same-user", "--yes")
	s.ctl(t, "mailbox", "create", "jane.doe", "--same-user")
	wantPhrases(t, "GETACL", s.asAdmin(t, "GETACL near"), []string{" jane.doe w"})
}

func TestReusedNameWithAppPasswordsInSQL(t *testing.T) {
	t.Parallel()
	db := authtest.StartPostgres(t, "", "CREATE TABLE apps (login text, password text, protocol text)",
		"INSERT INTO apps VALUES ('jane', '{PLAIN}phone', 'imap'), ('boss', '{PLAIN}laptop', 'pop3')")
	secret := filepath.Join(t.TempDir(), "secret")
	noError(t, os.WriteFile(secret, []byte(authtest.Secret), 0o600))
	const key = "f1/users.sql.apps."
	h, o := provisionOptions(true, key+"app_passwords=true", key+`urls=["`+db.URL()+`"]`, key+"password_file="+secret,
		key+"query=SELECT password FROM apps WHERE login = '%u' AND protocol = '%s'")
	o.Conf[""] = append(o.Conf[""], "delete_mode: immediate") // so that no deleted copy calls for --reuse-name
	s := provisionSite{pairSite: startPairSite(t, h, o)}
	loginByPhone := func() error {
		c, err := imapline.Login(s.Addr("f1", "imap"), "jane", "phone")
		if err == nil {
			c.Close()
		}
		return err
	}

	// New names may have got theirs in advance.
	list := listFile(t, "jane\nboss\ntemp\n")
	s.wantRefusal(t, "mailbox create --file "+list, "There are app passwords for jane, boss already")
	s.wantOutput(t, "mailbox create --yes --file "+list)
	s.AwaitEqual(t)
	noError(t, loginByPhone())

	s.wantOutput(t, "mailbox delete jane --permanent --yes")
	s.wantOutput(t, "mailbox rename boss former --yes")
	for _, line := range []string{"create jane", "create jane --reuse-name", "rename temp jane --yes", "create boss"} {
		s.wantRefusal(t, "mailbox "+line, "in the database of users.sql.apps", "--same-user")
	}
	s.wantOutput(t, "mailbox create boss --same-user")

	db.Do("mail", "DELETE FROM apps WHERE login = 'jane'")
	s.wantOutput(t, "mailbox create jane")
	s.AwaitEqual(t)
	wantText(t, fmt.Sprint(loginByPhone()), "AUTHENTICATIONFAILED") // although it was cached

	db.Kill()
	s.wantOutput(t, "mailbox delete temp --permanent --yes")
	s.wantRefusal(t, "mailbox create temp", "cannot be checked", "users.sql.apps")
	s.wantOutput(t, "mailbox create unused")
}

func TestRenameIntoAnotherDomainMovesRights(t *testing.T) {
	t.Parallel()
	h, o := provisionOptions(false)
	s := provisionSite{pairSite: startPairSite(t, h, o)}
	s.ctl(t, "mailbox", "create", "anne@old.test", "/news@other.test", "--backend", "be1")
	s.asAdmin(t, "SETACL news@other.test anne@old.test w", "SETACL news@other.test -anne@old.test i")

	s.ctl(t, "mailbox", "rename", "anne@old.test", "ann@other.test", "--yes")
	acl := s.asAdmin(t, "GETACL news@other.test")
	if strings.Contains(acl, "anne") || !strings.Contains(acl, " ann@other.test w -ann@other.test i") {
		t.Error(acl)
	}
}
