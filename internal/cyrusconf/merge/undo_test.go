package merge

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/kit/seed"
)

var siteFiles = []string{"imapd.conf", "cyrus.conf", "other"}

func (s *site) text(t *testing.T, name string) string {
	data, err := os.ReadFile(filepath.Join(s.dir, name))
	must(t, err)
	return string(data)
}

func (s *site) backUp(t *testing.T) {
	for _, name := range siteFiles {
		path := filepath.Join(s.dir, name+".before-murder")
		must(t, os.WriteFile(path, []byte(s.text(t, name)), 0o644))
		must(t, os.Chmod(path, 0o644))
	}
}

// leave plans again after each file, as it does after an interruption.
func (s *site) leave(t *testing.T, hostname string) {
	t.Helper()
	host := Host{Hostname: hostname, Installed: func(p string) bool { return p != s.missing }}
	server, err := s.read()
	must(t, err)
	m, err := server.Membership(host)
	must(t, err)
	if got := strings.Join(m.Accounts, " "); got != "mover murder" {
		t.Fatalf("the cluster's accounts are %q in %+v", got, s)
	}

	for range len(siteFiles) + 1 {
		r, err := server.Undo(m, host)
		must(t, err)
		if len(r.Files) == 0 {
			return
		}
		must(t, os.WriteFile(r.Files[0].Path, r.Files[0].Content, 0))
		if r.Files[0].Mode != 0 {
			must(t, os.Chmod(r.Files[0].Path, r.Files[0].Mode))
		}
	}
	t.Fatalf("the files keep changing in %+v", s)
}

func TestUndoRestoresTheFiles(t *testing.T) {
	s := site{imapd: "allowplaintext: 1\nmaxlogins_per_host: 9\nAllowUserMoves:  0\nsasl_pwcheck_method: saslauthd\n@include: DIR/other", other: "admins: a \\\n b\n",
		cyrus: services(`imap cmd=imapd listen=143 maxchild=5`, `mta cmd=lmtpd listen="localhost:2003" proto=tcp4`, `six cmd=lmtpd listen="[::1]:2003"`)}
	s.write(t)
	s.backUp(t)
	s.join(t, false)
	s.join(t, true)
	s.leave(t, "be1.example.org")

	for _, name := range siteFiles {
		f, err := readFile(filepath.Join(s.dir, name))
		must(t, err)
		if f.text != s.text(t, name+".before-murder") || f.mode != 0o644 {
			t.Errorf("%s has mode %o and the text\n%s", name, f.mode, f.text)
		}
	}
}

func TestUndoKeepsWhatMailAndLoginsNeed(t *testing.T) {
	s := site{imapd: "unixhierarchysep: no\nallowplaintext: yes\n", cyrus: services("nntp cmd=nntpd listen=119"), empty: true, missing: "nntpd"}
	s.write(t)
	s.backUp(t)
	s.join(t, false)

	edit := strings.NewReplacer("proxyservers: murder", "proxyservers: murder webmail\npartition-new: /new\nldap_password: x",
		"client_timeout: 30", "client_timeout: 45", "SERVICES {", "SERVICES {\nimaps cmd=\"imapd -s\" listen=993")
	for _, name := range siteFiles {
		must(t, os.WriteFile(filepath.Join(s.dir, name), []byte(edit.Replace(s.text(t, name))), 0))
	}
	s.leave(t, "be1")

	text := s.text(t, "imapd.conf") + s.text(t, "cyrus.conf")
	for _, line := range []string{"unixhierarchysep: yes", "partition-new: /new", "proxyservers: webmail", "client_timeout: 45",
		"servername: be1.example.org", "tls_server_cert:", "tls_server_key:", "imaps ", "#nntp"} {
		if !strings.Contains(text, "\n"+line) {
			t.Errorf("%q is missing from\n%s", line, text)
		}
	}
	if f, _ := readFile(s.dir + "/imapd.conf"); f.mode != 0o640 {
		t.Errorf("the new password is in a file with mode %o", f.mode)
	}
}

func TestUndoOnRandomSites(t *testing.T) {
	r := seed.Rand(t)
	for i := range 20 {
		s, kept := randomSite(r)
		s.write(t)
		if i%2 == 0 {
			s.backUp(t)
		}
		s.join(t, i%4 < 2)
		s.leave(t, "be1")

		text := s.text(t, "imapd.conf") + "\n" + s.text(t, "cyrus.conf") + "\n" + s.text(t, "other")
		for _, word := range []string{"hunter2", "mupdate", "murder", "mover", "sync_host", "sync_client -R", "sync_log: yes"} {
			if strings.Contains(strings.ReplaceAll(text, s.dir, ""), word) {
				t.Fatalf("%q is left in\n%s", word, text)
			}
		}
		for _, line := range kept {
			if !strings.Contains(text, "\n"+line) {
				t.Fatalf("%q is lost from\n%s", line, text)
			}
		}
		s.join(t, false)
	}
}

func TestUndoWithTheFrontendsLoginInAdmins(t *testing.T) {
	for backup, want := range map[bool]string{true: "mover murder", false: "mover"} {
		s := site{imapd: "admins: own\n", cyrus: services("lmtp cmd=lmtpd listen=2003")}
		s.write(t)
		if backup {
			s.backUp(t)
		}
		s.join(t, false)
		edit := strings.NewReplacer("\nadmins: own", "\nadmins: own murder", "proxyservers: murder", "proxyservers: murder own")
		must(t, os.WriteFile(s.dir+"/imapd.conf", []byte(edit.Replace(s.text(t, "imapd.conf"))), 0))

		host := Host{Installed: func(string) bool { return true }}
		server, err := s.read()
		must(t, err)
		m, err := server.Membership(host)
		must(t, err)
		r, err := server.Undo(m, host)
		must(t, err)

		named := strings.Contains(strings.Join(r.Notes, " "), "all mail: murder, own.")
		if strings.Join(m.Accounts, " ") != want || named == backup {
			t.Errorf("backup %v: accounts %q, notes %q", backup, m.Accounts, r.Notes)
		}
	}
}
