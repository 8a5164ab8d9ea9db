//go:build cyrus

package delivery

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
)

// nntplib reads and writes news as alice.
const nntplib = `
import nntplib, sys, warnings
host, port = sys.argv[1:3]
n = nntplib.NNTP(host, int(port), timeout=30)
caps = n.getcapabilities()
assert "READER" in caps and "STARTTLS" in caps and "SASL" in caps, caps
try:
    n.group("local.test")
except nntplib.NNTPError as e:
    assert e.response.startswith("480"), e
n.starttls()
try:
    n.login("alice", "wrong", False)
except nntplib.NNTPError as e:
    assert e.response.startswith("481"), e
n.login("alice", "labpass", False)
print("list", sorted(g.group for g in n.list()[1]))
print("some", sorted(g.group for g in n.list("local.t*")[1]))
post = "From: alice@example.org\nNewsgroups: %s\nSubject: %s\nMessage-ID: <%s@example.org>\n\nfirst line\n.a dot\n"
for subject, groups in ("one", "local.test"), ("two", "local.test"), ("far", "alt.far"), ("both", "local.test,alt.far"), ("none", "local.none"):
    try:
        answer = n.post((post % (groups, subject, subject)).encode().splitlines(True))
    except nntplib.NNTPError as e:
        answer = e.response
    print("post", subject, answer[:3])
_, count, first, last, name = n.group("local.test")
print("group", count, first, last, name)
print("over", [o[1]["subject"] for o in n.over((first, last))[1]])
print("hdr", n.xhdr("subject", "%s-%s" % (first, last))[1])
print("article", n.article(last)[1].lines[-2:], n.stat()[1] == last, n.last()[1] == last - 1, n.next()[1] == last)
print("far", n.group("alt.far")[1], n.article("<one@example.org>")[1].message_id)
print("back", n.group("local.test")[1], n.stat()[1] == first)
for g in "local.none", "local.secret":
    try:
        n.group(g)
    except nntplib.NNTPError as e:
        print(g, e.response)
print(n.quit()[:3])
with nntplib.NNTP_SSL(host, 1563, user="alice", password="labpass", timeout=30) as n:
    print("tls", n.group("local.test")[1])
`

// reader is a newsreader that types.
type reader struct {
	net.Conn
	t *testing.T
	r *bufio.Reader
}

// newsreader logs in as alice.
func newsreader(t *testing.T, addr string) *reader {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	r := &reader{conn, t, bufio.NewReader(conn)}
	r.line()
	r.say("AUTHINFO USER alice", "381 ")
	r.say("AUTHINFO PASS "+password, "281 ")
	return r
}

func (r *reader) line() string {
	r.t.Helper()
	line, err := r.r.ReadString('\n')
	if err != nil {
		r.t.Fatal(err)
	}
	return line
}

func (r *reader) ask(text string) string {
	r.t.Helper()
	if _, err := io.WriteString(r, text+"\r\n"); err != nil {
		r.t.Fatal(err)
	}
	return r.line()
}

func (r *reader) say(text, want string) {
	r.t.Helper()
	if answer := r.ask(text); !strings.HasPrefix(answer, want) {
		r.t.Errorf("%.60q: got %q, want %q", text, answer, want)
	}
}

// Newsgroups on two backends with Cyrus's own nntpd, through the frontend.
func TestNews(t *testing.T) {
	t.Parallel()
	cyrus.Require(t, "python3")
	tester(t, "nntpd")
	// Cyrus: parse_groups reads on in freed memory, and goes round there for ever if what it finds may be a newsgroup.
	w := newWorld(t, options{news: true, conf: map[string][]string{"": {"newsgroups: local.*,alt.*"}}})
	// Cyrus: one level of names cannot be on two backends, nor can a shared mailbox move with 3.6.1.
	for group, n := range map[string]*cyrus.Node{"local.test": w.be1, "local.secret": w.be1, "alt.far": w.be2} {
		w.admin(t, n, "CREATE "+group, "SETACL "+group+" anyone lrsp")
	}
	w.admin(t, w.be1, "DELETEACL local.secret anyone")
	host, port := w.net.Host(21), "1119"

	t.Run("nntplib", func(t *testing.T) {
		out := must(t, "python3", "-W", "ignore", "-c", nntplib, host, port)
		const want = `list ['alt.far', 'local.test']
some ['local.test']
post one 240
post two 240
post far 240
post both 441
post none 441
group 2 1 2 local.test
over ['one', 'two']
hdr [('1', 'one'), ('2', 'two')]
article [b'first line', b'.a dot'] True True True
far 1 <one@example.org>
back 2 True
local.none 411 No such newsgroup
local.secret 411 No such newsgroup
205
tls 2
`
		if out != want {
			t.Errorf("got\n%swant\n%s", out, want)
		}
	})
	t.Run("a backend begins anew", func(t *testing.T) {
		r := newsreader(t, host+":"+port)
		r.say("GROUP local.test", "211 2 1 2 ")
		if err := w.be1.Restart(); err != nil {
			t.Fatal(err)
		}
		r.say("NEXT", "223 2 <two@example.org>") // from where the reader was
		r.say("POST", "340 ")
		fmt.Fprintf(r, "From: alice@example.org\r\nNewsgroups: local.test\r\nSubject: cut\r\n\r\n%s", strings.Repeat("half of it\r\n", 10_000))
		if err := w.be1.Restart(); err != nil {
			t.Fatal(err)
		}
		r.say("the end\r\n.", "441 ")
		eventually(t, func() error { // it is not tried at once
			if answer := r.ask("GROUP local.test"); !strings.HasPrefix(answer, "211 2 1 2 ") {
				return errors.New(answer)
			}
			return nil
		})
	})
	t.Run("long", func(t *testing.T) {
		r := newsreader(t, host+":"+port)
		body := strings.Repeat(strings.Repeat("0123456789", 7)+"\r\n..\r\n", 50_000)
		r.say("POST", "340 ")
		r.say("From: alice@example.org\r\nNewsgroups: alt.far\r\nSubject: long\r\nMessage-ID: <long@example.org>\r\n\r\n"+body+".", "240 ")
		r.say("GROUP alt.far\r\nSTAT 2\r\nDATE\r\nBODY 2", "211 2 1 2 ") // all at once
		for _, want := range []string{"223 2 ", "111 ", "222 2 "} {
			if line := r.line(); !strings.HasPrefix(line, want) {
				t.Errorf("got %q, want %q", line, want)
			}
		}
		got := make([]byte, len(body)+len(".\r\n"))
		if _, err := io.ReadFull(r.r, got); err != nil || string(got) != body+".\r\n" {
			t.Errorf("it has come back otherwise (%v)", err)
		}
	})
	t.Run("tin", func(t *testing.T) {
		cyrus.Require(t, "tin", "script")
		home := t.TempDir()
		for name, text := range map[string]string{".newsauth": host + " " + password + " alice\n", ".newsrc": "local.test:\nalt.far:\n"} {
			if err := os.WriteFile(filepath.Join(home, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		out := must(t, "env", "HOME="+home, "TERM=xterm", "timeout", "50", "script", "-qefc", "tin -r -A -q -n -S -v -g "+host+" -p "+port, "/dev/null")
		saved := ""
		filepath.WalkDir(home, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() {
				text, _ := os.ReadFile(path)
				saved += string(text)
			}
			return err
		})
		for _, subject := range []string{"one", "two", "far"} {
			if !strings.Contains(saved, "Subject: "+subject) {
				t.Errorf("tin has not saved %q\n%s", subject, out)
			}
		}
	})
	t.Run("a backend is down", func(t *testing.T) {
		if err := w.be2.Stop(); err != nil {
			t.Fatal(err)
		}
		out := must(t, "python3", "-W", "ignore", "-c", `import nntplib, sys
n = nntplib.NNTP(sys.argv[1], int(sys.argv[2]), user="alice", password="labpass", timeout=30)
print([g.group for g in n.list()[1]], n.group("local.test")[1])
try: n.group("alt.far")
except nntplib.NNTPError as e: print(e.response[:3])
print(n.group("local.test")[1])`, host, port)
		if want := "['local.test'] 2\n403\n2\n"; out != want {
			t.Errorf("got %q, want %q", out, want)
		}
	})
}
