//go:build cyrus

package backups

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/mailexport"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
)

const (
	// largeSize is above the size from which a repository shares a message between accounts.
	largeSize = 300_000

	exportedEvent = "BEGIN:VCALENDAR\r\nVERSION:2.0\r\nPRODID:test\r\nBEGIN:VEVENT\r\nUID:lunch\r\nDTSTAMP:20260101T000000Z\r\n" +
		"DTSTART:20260301T120000Z\r\nDURATION:PT1H\r\nSUMMARY:Lunch of %s\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n"
	exportedCard = "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:bob\r\nN:Bob;;;;\r\nFN:Friend of %s\r\nEND:VCARD\r\n"
)

// addEventAndContact needs cyrus.Options.HTTP.
func addEventAndContact(t *testing.T, n *cyrus.Node, user string) {
	t.Helper()
	for _, r := range []struct{ path, mediaType, body string }{
		{"calendars/user/%s/Default/lunch.ics", "text/calendar", exportedEvent},
		{"addressbooks/user/%s/Default/bob.vcf", "text/vcard", exportedCard},
	} {
		url := "http://" + n.Addr(cyrus.HTTPPort) + "/dav/" + fmt.Sprintf(r.path, user)
		req := must[*http.Request](t)(http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader(fmt.Sprintf(r.body, user))))
		req.SetBasicAuth("murder", "labpass")
		req.Header.Set("Authorize-As", user)
		req.Header.Set("Content-Type", r.mediaType)
		req.Close = true

		resp, err := http.DefaultClient.Do(req)
		noError(t, err)
		if resp.Body.Close(); resp.StatusCode != http.StatusCreated {
			t.Fatalf("PUT %s: %s", url, resp.Status)
		}
	}
}

func appendCommand(folder, flags, id string) string {
	text := mailuser.Message(id, 500)
	return fmt.Sprintf("APPEND %s (%s) \"03-Feb-2020 04:05:06 +0000\" {%d+}\r\n%s", folder, flags, len(text), text)
}

// filesIn returns the regular files below a directory. One that disappears meanwhile is left out.
func filesIn(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	noError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, _ error) error {
		if d != nil && d.Type().IsRegular() {
			if data, err := os.ReadFile(filepath.Join(dir, name)); err == nil {
				files[name] = string(data)
			}
		}
		return nil
	}))
	return files
}

// filesWith returns the names of the files that contain a text.
func filesWith(files map[string]string, text string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(files)), func(name string) bool { return !strings.Contains(files[name], text) })
}

// export returns the directory of an export that must be complete.
func (s *site) export(t *testing.T, name string, args ...string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "export")
	s.ctl(t, append([]string{"mailbox", "export", name, "--to", dir}, args...)...)
	return dir
}

// unpack reads a repository's objects with age, zstd and tar alone, and returns the contents of all of them.
func unpack(t *testing.T, repository, keyFile string) map[string]string {
	t.Helper()
	cyrus.Require(t, "age", "zstd", "tar")
	dir := t.TempDir()
	cmd := exec.Command("bash", "-eo", "pipefail", "-c", `find "$0" -name '*.age' | while read -r f; do
		to=$(mktemp -d ./XXXXXX)
		case $f in
		*.tar.zst.age) age -d -i "$1" "$f" | zstd -d | tar -x -C "$to" ;;
		*) age -d -i "$1" "$f" | zstd -d >"$to/$(basename "$f" .zst.age)" ;;
		esac
	done`, repository, keyFile)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	files := filesIn(t, dir)
	for name, text := range files {
		if filepath.Base(name) != "account.json" {
			continue
		}
		var account struct{ Scripts []struct{ Text []byte } } // in base64, because Cyrus before 3.6 takes any bytes for a script
		noError(t, json.Unmarshal([]byte(text), &account))
		for _, script := range account.Scripts {
			files[name] += string(script.Text)
		}
	}
	return files
}

// recordSessions makes a backend write the commands of its administrators' sessions into its directory (Cyrus: telemetry.c).
func recordSessions(t *testing.T, n *cyrus.Node) {
	for _, user := range []string{"cyrus", "murder", "mover"} {
		dir := filepath.Join(n.Dir(), "conf/log", user)
		noError(t, os.MkdirAll(dir, 0o755))
		noError(t, os.Chmod(dir, 0o777))
	}
}

func TestExportNeedsOnlyTheKeyAndTheRepository(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Cyrus: cyrus.Options{HTTP: true}})
	recordSessions(t, s.be1)
	s.create(t, s.be1, "u1")
	s.create(t, s.be1, "u2")
	addEventAndContact(t, s.be1, "u1")
	s.deliver(t, "large", largeSize, "u1", "u2")
	s.deliver(t, "private", 500, "u2")
	s.as(t, s.be1, "u1", "CREATE INBOX.cur.new", "CREATE INBOX.Empty", appendCommand("INBOX.cur.new", `\Seen \Flagged $Work`, "twice"),
		appendCommand("INBOX", `\Answered`, "twice"))

	live := filesIn(t, s.export(t, "u1"))
	for name, text := range map[string]string{"mail/cur_.sbd/new_/cur/1580702706.U1.murder:2,FSa": mailuser.Message("twice", 500),
		"calendars/Default/1 Lunch of u1.ics": "BEGIN:VCALENDAR", "contacts/Default/1 Friend of u1.vcf": "BEGIN:VCARD"} {
		if !strings.HasPrefix(live[name], text) {
			t.Errorf("%s is %q, among %q", name, live[name], slices.Sorted(maps.Keys(live)))
		}
	}
	names := strings.Join(slices.Sorted(maps.Keys(live)), "\n")
	if messages := strings.Count(names, "/cur/"); messages != s.countMessages(t, "u1") || strings.Count(names, ".sieve") != 2 ||
		strings.Count(names, ".active.sieve") != 1 || len(filesWith(live, mailuser.Message("private", 500))) > 0 {
		t.Errorf("Cyrus shows %d messages, and the export has:\n%s", s.countMessages(t, "u1"), names)
	}

	s.backUp(t)
	s.deliver(t, "later", 500, "u1")
	if saved := filesIn(t, s.export(t, "u1", "--at", "0s")); !maps.Equal(saved, live) {
		t.Errorf("the backup differs from the live mail of its time: %q", slices.Sorted(maps.Keys(saved)))
	}
	wantText(t, s.ctl(t, "events", "--kind", "admin"), "was exported", "live", "backup of")

	noError(t, s.Kill("c1"))
	noError(t, s.Kill("f1"))
	s.be1.Kill()
	if saved := filesIn(t, s.export(t, "u1", s.direct()...)); !maps.Equal(saved, live) {
		t.Errorf("without a cluster, the export has %q", slices.Sorted(maps.Keys(saved)))
	}
	plain := unpack(t, s.repository, s.keyFile)
	for name, text := range live {
		if !strings.HasSuffix(name, "keywords") && len(filesWith(plain, text)) == 0 {
			t.Errorf("age, zstd and tar do not recover %s", name)
		}
	}

	received := filesIn(t, s.be1.Dir())
	key := string(must[[]byte](t)(os.ReadFile(s.keyFile)))
	_, secret, _ := strings.Cut(key, "AGE-SECRET-KEY-")
	if len(filesWith(received, "SYNCGET FULLMAILBOX")) == 0 || len(secret) < 40 {
		t.Fatal("the backend has not recorded the sessions, or the key has another format")
	}
	if found := append(filesWith(received, secret[:40]), filesWith(received, s.repository)...); len(found) > 0 {
		t.Errorf("the backend has received the key or the repository's location: %q", found)
	}
}

// countMessages returns how many a user sees in their own folders.
func (s *site) countMessages(t *testing.T, user string) (total int) {
	for line := range strings.Lines(s.as(t, s.be1, user, `LIST "" INBOX* RETURN (STATUS (MESSAGES))`)) {
		var count int
		if _, status, ok := strings.CutLast(line, "(MESSAGES "); ok {
			fmt.Sscan(strings.TrimRight(status, ")\r\n"), &count)
		}
		total += count
	}
	return total
}

func TestExportOpensInMutt(t *testing.T) {
	t.Parallel()
	cyrus.Require(t, "neomutt", "script")
	s := startSite(t, siteOptions{Uninitialized: true, Settings: []string{"c1/backup.mail.repository="}})
	s.as(t, s.be1, "cyrus", "CREATE user.u1")
	const tricky = "Subject: tricky\r\nStatus: RO\r\nX-Status: F\r\nContent-Length: 3\r\n\r\ntext\r\n\r\nFrom me Mon Feb  3 04:05:06 2020\r\n"
	s.as(t, s.be1, "u1", appendCommand("INBOX", `\Seen \Flagged`, "flagged"), fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(tricky), tricky),
		appendCommand("INBOX", `\Seen \Answered`, "answered"))

	for _, format := range []string{"maildir", "mbox"} {
		dir := s.export(t, "u1", "--format", format)
		for pattern, want := range map[string][]string{"~A": {"answered", "flagged", "tricky"}, "~F": {"flagged"}, "~Q": {"answered"}, "~U": {"tricky"}} {
			if got := muttFinds(t, filepath.Join(dir, "mail/Inbox"), pattern); !slices.Equal(got, want) {
				t.Errorf("in the %s, %s matches %q; want %q", format, pattern, got, want)
			}
		}
	}
}

// muttFinds returns the sorted subjects of the messages that match a pattern.
func muttFinds(t *testing.T, folder, pattern string) (subjects []string) {
	home := t.TempDir()
	rc := fmt.Sprintf(`set pipe_split=yes wait_key=no quit=yes folder=%[1]s
push "<tag-pattern>%s<enter><tag-prefix><pipe-message>grep -m1 Subject: >>%[1]s/found<enter><exit>"`, home, pattern)
	noError(t, os.WriteFile(home+"/rc", []byte(rc), 0o600))
	cmd := exec.Command("script", "-qec", fmt.Sprintf("timeout --foreground -k 5 60 neomutt -n -R -F %s/rc -f %s", home, folder), "/dev/null")
	cmd.Env = append(os.Environ(), "HOME="+home, "TERM=vt100")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("neomutt: %v: %q", err, out)
	}

	for line := range bytes.Lines(must[[]byte](t)(os.ReadFile(home + "/found"))) {
		words := strings.Fields(string(line))
		subjects = append(subjects, words[len(words)-1])
	}
	return slices.Sorted(slices.Values(subjects))
}

func TestExportNamesUnreadableMail(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{})
	s.as(t, s.be1, "cyrus", "CREATE user.u1", "CREATE user.u1.Lost")
	s.deliver(t, "large", largeSize, "u1")
	s.as(t, s.be1, "u1", appendCommand("INBOX", "", "corrupt"), appendCommand("INBOX", "", "intact"), appendCommand("INBOX.Lost", "", "lost"))
	s.backUp(t)

	spool := filesIn(t, s.be1.Dir())
	noError(t, os.WriteFile(filepath.Join(s.be1.Dir(), filesWith(spool, mailuser.Message("corrupt", 500))[0]), []byte("other bytes"), 0))
	noError(t, os.Remove(filepath.Join(s.be1.Dir(), filepath.Dir(filesWith(spool, mailuser.Message("lost", 500))[0]), "cyrus.index")))
	noError(t, os.RemoveAll(filepath.Join(s.repository, "large")))

	for flag, want := range map[string][]string{"--format=mbox": {"user.u1: UID 2 ", "user.u1.Lost: "}, "--at=0s": {"user.u1: UID 1 "}} {
		dir := filepath.Join(t.TempDir(), "export")
		wantText(t, s.fails(t, "mailbox", "export", "u1", "--to", dir, flag), want...)
		files := filesIn(t, dir)
		wantText(t, files[mailexport.Marker], want...)
		if len(filesWith(files, "intact")) != 1 {
			t.Errorf("with %s, the readable mail is missing: %q", flag, slices.Sorted(maps.Keys(files)))
		}
		wantText(t, s.fails(t, "mailbox", "export", "u1", "--to", dir, flag), "is not empty")
	}
}

func TestExportOfFoldersAndEarlierOwners(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Coordinators: 3})
	s.as(t, s.be1, "cyrus", "CREATE user.u1", "CREATE user.u1.Work", "CREATE sales", "CREATE sales.leads", "SETACL sales.leads u1 lrswi",
		"SETACL user.u1 cyrus x")
	s.as(t, s.be1, "u1", appendCommand("INBOX", "", "first-owner"), appendCommand("INBOX.Work", "", "work"), appendCommand("sales.leads", "", "lead"))
	s.backUp(t)
	for name, want := range map[string]string{"sales": "mail/sales.sbd/leads/", "user.u1.Work": "mail/Work/"} {
		for _, flag := range []string{"--format=maildir", "--at=0s"} {
			if files := filesIn(t, s.export(t, name, flag)); len(files) != 1 || files[want+"cur/1580702706.U1.murder:2,"] == "" {
				t.Errorf("%s with %s has %q", name, flag, slices.Sorted(maps.Keys(files)))
			}
		}
	}

	before := "--at=" + time.Now().Format(time.RFC3339Nano)
	s.as(t, s.be1, "cyrus", "DELETE user.u1")
	dir := filepath.Join(t.TempDir(), "export")
	wantText(t, s.fails(t, "mailbox", "export", "u1", "--to", dir), "--at")
	wantText(t, s.fails(t, "mailbox", "export", "user.u1.Other", "--to", dir, before), "has no folder")
	s.as(t, s.be1, "cyrus", "CREATE user.u1")
	s.backUp(t)
	if files := filesIn(t, s.export(t, "u1", "--at=0s")); len(files) > 0 {
		t.Errorf("the next owner's export has %q", slices.Sorted(maps.Keys(files)))
	}

	bin := must[string](t)(harness.Binaries())
	out := must[[]byte](t)(exec.Command(bin+"/murderctl", "--addr", s.Addr("c1", "admin"), "mailbox", "export", "u1", "--to", dir, before).CombinedOutput())
	if wantText(t, string(out), "has had another owner"); len(filesWith(filesIn(t, dir), "first-owner")) != 1 {
		t.Error("the first owner's mail is missing")
	}
	s.at = "c2"
	wantText(t, s.fails(t, "mailbox", "export", "u1", "--to", dir+"2", before), "run the command on c1")
}
