package mailexport

import (
	"bufio"
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"murder/internal/mbox"
)

var arrived = time.Date(2020, 2, 3, 4, 5, 6, 0, time.UTC)

type part struct {
	Item
	body string
}

func message(folder mbox.Name, uid uint32, body string, flags ...string) part {
	return part{Item{Kind: Message, Folder: folder, UID: uid, Flags: flags, Date: arrived}, body}
}

// encode returns the stream of a complete export of user.jane.
func encode(t *testing.T, parts ...part) []byte {
	t.Helper()
	var stream bytes.Buffer
	for _, p := range slices.Concat([]part{{Item: Item{Kind: Begin, Folder: "user.jane"}}}, parts, []part{{Item: Item{Kind: End}}}) {
		p.Size = int64(len(p.body))
		if err := Send(&stream)(p.Item, strings.NewReader(p.body)); err != nil {
			t.Fatal(err)
		}
	}
	return stream.Bytes()
}

// store returns the files of a new directory after a stream has been written to "out" in it.
func store(t *testing.T, asMbox bool, stream []byte) (files map[string]string, _ error) {
	t.Helper()
	dir := t.TempDir()
	w := &Writer{Dir: filepath.Join(dir, "out"), Mbox: asMbox}
	defer w.Close()
	failure := Receive(bytes.NewReader(stream), w.Put)

	files = map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, _ := d.Info()
		if info.Mode().Perm()&0o077 != 0 || name != "out" && !strings.HasPrefix(name, "out/") {
			t.Errorf("%s has the mode %v, or is outside the export", name, info.Mode())
		}
		if strings.Contains(name, "/cur/") && !info.ModTime().Equal(arrived) && failure == nil {
			t.Errorf("%s is dated %v", name, info.ModTime())
		}
		if !d.IsDir() {
			data, _ := os.ReadFile(filepath.Join(dir, name))
			files[strings.TrimPrefix(name, "out/")] = string(data)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files, failure
}

func TestMaildir(t *testing.T) {
	script := message("user.jane.#sieve", 1, "Subject: =?UTF-8?Q?../f=C3=BCr?=\r\n\r\nkeep;", `\Flagged`)
	event := message("user.jane.#calendars.Default", 7, "Subject: Lunch\r\n\r\nBEGIN:VCALENDAR")
	contact := message("user.jane.#addressbooks.Default", 2, "Subject: Bob\r\n\r\nBEGIN:VCARD")
	script.Type, event.Type, contact.Type = "f", "cl", "a"

	got, err := store(t, false, encode(t, script, event, contact, part{Item{Kind: Script, Text: "old"}, "stop;"},
		message("user.jane", 1, "one\r\n", `\Seen`, "$Work", `\Answered`, `\Flagged`, `\Draft`, `\Deleted`),
		message("user.jane.Entw&APw-rfe.v1^2", 3, "two\r\n")))
	want := map[string]string{
		"mail/Inbox/cur/1580702706.U1.murder:2,DFRSTa":       "one\r\n",
		"mail/Inbox/dovecot-keywords":                        "0 $Work\n",
		"mail/Entwürfe.sbd/v1.2/cur/1580702706.U3.murder:2,": "two\r\n",
		"sieve/_._für.active.sieve":                          "keep;",
		"sieve/old.sieve":                                    "stop;",
		"calendars/Default/7 Lunch.ics":                      "BEGIN:VCALENDAR",
		"contacts/Default/2 Bob.vcf":                         "BEGIN:VCARD",
	}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
}

func TestMaildirKeepsManyKeywords(t *testing.T) {
	var many []string
	for i := range 28 {
		many = append(many, "k"+strconv.Itoa(i))
	}
	got, err := store(t, false, encode(t, message("user.jane", 1, "text", many...)))
	if want := "1580702706.U1.murder k26\n1580702706.U1.murder k27\n"; err != nil || got["mail/Inbox/more-keywords"] != want {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestMbox(t *testing.T) {
	got, err := store(t, true, encode(t,
		message("user.jane", 1, "X-Mozilla-Status: 0008\r\ncontent-length: 9\r\n\r\nFrom me\r\n>From you\r\nStatus: fine", `\Seen`, `\Flagged`, "$Work"),
		message("user.jane", 2, "Subject: two\r\n\r\ntext\r\n")))
	const from = "From MAILER-DAEMON Mon Feb  3 04:05:06 2020\n"
	want := from + "X-Mozilla-Status: 0005\nX-Mozilla-Status2: 00000000\nStatus: RO\nX-Status: F\nX-Keywords: $Work\nX-Mozilla-Keys: $work\n" +
		"X-Original-X-Mozilla-Status: 0008\nX-Original-content-length: 9\n\n>From me\n>>From you\nStatus: fine\n\n" +
		from + "X-Mozilla-Status: 0000\nX-Mozilla-Status2: 00000000\nStatus: O\nX-Status: \nSubject: two\n\ntext\n\n"
	if err != nil || len(got) != 1 || got["mail/Inbox"] != want {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
}

func TestMboxKeepsLinesLongerThanTheBuffer(t *testing.T) {
	for length := 10; length < 40; length++ {
		line := strings.Repeat("x", length) + "From here"
		var got strings.Builder
		out := bufio.NewWriter(&got)
		err := copyQuoted(out, bufio.NewReaderSize(strings.NewReader(line+"\r\nStatus: R\r\n"), 16))
		if out.Flush(); err != nil || got.String() != line+"\nX-Original-Status: R\n\n" {
			t.Errorf("%d: got %q, %v", length, got.String(), err)
		}
	}
}

func TestEachFolderHasItsOwnPlace(t *testing.T) {
	long := strings.Repeat("x", 300)
	levels := []string{"^^", "^^.^^.^^.etc", "^", "a/../../../b", "/tmp", "&AAA-", "&AC8ALgAuAC8-", "cur", "a", "a.cur", "a.new", "a.TMP", "a^sbd",
		"a^msf", "A", "a (2)", "INBOX", "INBOX.x", "%63ur", "&", "&-", "", "b..c", "#x", "x~", long, long + "y", "dovecot-keywords", "a.dovecot-keywords"}
	parts := []part{message("user.jane", 1, "<inbox>")}
	for _, level := range levels {
		parts = append(parts, message(mbox.Name("user.jane."+level), 1, "<"+level+">"))
	}

	for _, asMbox := range []bool{false, true} {
		files, err := store(t, asMbox, encode(t, parts...))
		if err != nil {
			t.Fatal(err)
		}
		found, folded := 0, map[string]bool{}
		for name, text := range files {
			if found += strings.Count(text, "<"); strings.Count(text, "<") > 1 {
				t.Errorf("%s has the mail of several folders: %s", name, text)
			}
			if folded[strings.ToLower(name)] || strings.Contains(name, "%") {
				t.Errorf("Thunderbird would not open %s", name)
			}
			folded[strings.ToLower(name)] = true

			folder, _, _ := strings.CutLast(name, "/cur/")
			for level := range strings.SplitSeq(strings.ToLower(folder), "/") {
				if slices.Contains([]string{"cur", "new", "tmp", "a.msf"}, level) || strings.HasPrefix(level, ".") {
					t.Errorf("a client would not show %s", name)
				}
			}
		}
		if found != len(parts) {
			t.Errorf("%d of %d messages are stored: %q", found, len(parts), files)
		}
	}
}

func TestAnInterruptedStreamIsNeverComplete(t *testing.T) {
	stream := encode(t, message("user.jane", 1, "one\r\n"), message("user.jane", 2, "two\r\n"))
	for cut := len(stream) - 1; cut >= 0; cut -= 5 { // no body is shorter
		files, err := store(t, cut%2 == 0, stream[:cut])
		if err == nil || len(files) > 0 && files[Marker] == "" {
			t.Errorf("after %d of %d bytes: %q, %v", cut, len(stream), files, err)
		}
	}

	files, err := store(t, false, encode(t, part{Item: Item{Kind: Failure, Text: "be1 is down"}}))
	if err == nil || err.Error() != "be1 is down" || files[Marker] == "" {
		t.Errorf("after a failure: %q, %v", files, err)
	}
}

func TestUnreadableMailIsListed(t *testing.T) {
	files, err := store(t, false, encode(t, part{Item: unreadable("user.jane.Sent", "UID 4 is missing")}))
	if err != nil || !strings.HasSuffix(files[Marker], "\nuser.jane.Sent: UID 4 is missing\n") {
		t.Errorf("got %q, %v", files, err)
	}
}

func TestNothingIsOverwritten(t *testing.T) {
	w := &Writer{Dir: t.TempDir()}
	defer w.Close()
	if err := os.WriteFile(filepath.Join(w.Dir, "mail"), []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}

	err := Receive(bytes.NewReader(encode(t, message("user.jane", 1, "text"))), w.Put)
	entries, _ := os.ReadDir(w.Dir)
	if err == nil || !strings.Contains(err.Error(), "is not empty") || len(entries) != 1 {
		t.Errorf("got %v, and %v", err, entries)
	}
}
