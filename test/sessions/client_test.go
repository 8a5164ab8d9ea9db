//go:build cyrus

package sessions

import (
	"bufio"
	"compress/flate"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

const patience = 2 * time.Minute

// message is what a client knows of one. Its UID is 0 and its flags are "?" until it is told.
type message struct {
	uid   int
	flags string
}

// client keeps the selected mailbox by sequence number, as a mail client does, and fails the test at any response that
// contradicts it or is not allowed at that moment.
type client struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
	out  io.Writer

	view               []message
	expunged           []int // UIDs
	condstore, qresync bool
	pending            []string // the commands that await their tagged response, with tags
	tags               int
	seen               []string // untagged responses since the last command was sent
	bye                string
}

func dial(t *testing.T, addr, user string, secure bool) *client {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	c := &client{t: t, conn: conn}
	if secure {
		c.conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
	}
	c.in, c.out = bufio.NewReader(c.conn), c.conn
	_, err = c.read(patience)
	check(t, err)
	c.ok("LOGIN %s labpass", user)
	return c
}

type flusher struct{ *flate.Writer }

func (f flusher) Write(p []byte) (int, error) {
	n, err := f.Writer.Write(p)
	return n, errors.Join(err, f.Flush())
}

func (c *client) compress() {
	c.ok("COMPRESS DEFLATE")
	w, err := flate.NewWriter(c.conn, flate.BestSpeed)
	check(c.t, err)
	c.in, c.out = bufio.NewReader(flate.NewReader(c.in)), flusher{w}
}

// send sends commands in one piece.
func (c *client) send(commands ...string) {
	var text string
	for _, command := range commands {
		c.tags++
		line := fmt.Sprintf("t%d %s", c.tags, command)
		c.pending, text = append(c.pending, line), text+line+"\r\n"
		c.qresync = c.qresync || strings.Contains(command, "QRESYNC")
		c.condstore = c.condstore || c.qresync || strings.Contains(command, "CONDSTORE")
	}
	c.seen = nil
	_, _ = io.WriteString(c.out, text) // reading finds a closed connection
}

// result returns the next tagged response without its tag, or "closed".
func (c *client) result() string {
	c.t.Helper()
	for {
		line, err := c.read(patience)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			c.t.Fatalf("no response to %q, only %q", c.pending, c.seen)
		} else if err != nil {
			return "closed"
		}
		if tag, rest, _ := strings.Cut(line, " "); tag != "*" {
			return strings.TrimSpace(strings.Repeat("+ ", strings.Count(tag, "+")) + rest)
		}
	}
}

func (c *client) do(format string, args ...any) string {
	c.t.Helper()
	c.send(fmt.Sprintf(format, args...))
	return c.result()
}

// ok returns the untagged responses of a command that must succeed.
func (c *client) ok(format string, args ...any) string {
	c.t.Helper()
	if got := c.do(format, args...); !strings.HasPrefix(got, "OK") {
		c.t.Fatalf("%.80s: %s, after %q", fmt.Sprintf(format, args...), got, c.seen)
	}
	return strings.Join(c.seen, "\n")
}

// open selects a folder and fetches all UIDs and flags.
func (c *client) open(verb, folder string) *client {
	c.t.Helper()
	until(c.t, "the backend", func() bool { // after a cut, the frontend may avoid it for a second
		got := c.do("%s %q", verb, folder)
		if !strings.HasPrefix(got, "OK") && !strings.HasPrefix(got, "NO [UNAVAILABLE]") {
			c.t.Fatalf("%s %s: %s", verb, folder, got)
		}
		return strings.HasPrefix(got, "OK")
	})
	c.ok("UID FETCH 1:* (FLAGS)")
	return c
}

func (c *client) idle() {
	c.t.Helper()
	if got := c.do("IDLE"); !strings.HasPrefix(got, "+") {
		c.t.Fatalf("IDLE: %s, after %q", got, c.seen)
	}
}

func (c *client) done() string {
	c.t.Helper()
	_, _ = io.WriteString(c.out, "DONE\r\n") // reading finds a closed connection
	return c.result()
}

// wantClosed reads until the connection ends, which must come with BYE and without a word about messages.
func (c *client) wantClosed(bye string) {
	c.t.Helper()
	if got := c.result(); got != "closed" || !strings.HasPrefix(c.bye, "* BYE "+bye) || len(c.seen) != 1 {
		c.t.Errorf("got %q after %q, want only BYE %s", got, c.seen, bye)
	}
}

// read reads and applies one response.
func (c *client) read(limit time.Duration) (string, error) {
	c.t.Helper()
	check(c.t, c.conn.SetDeadline(time.Now().Add(limit)))
	line, err := c.in.ReadString('\n')
	if err != nil {
		return "", err
	}
	for strings.HasSuffix(line, "}\r\n") && err == nil { // a name as a literal
		var rest string
		rest, err = c.in.ReadString('\n')
		line += rest
	}
	line = strings.TrimSuffix(line, "\r\n")
	switch tag, _, _ := strings.Cut(line, " "); {
	case tag == "*":
		c.seen = append(c.seen, line)
		if err := c.apply(line); err != nil {
			c.t.Fatalf("%q during %q: %v; the view is %v", line, c.pending, err, c.view)
		}
	case tag == "+":
	case len(c.pending) == 0 || !strings.HasPrefix(c.pending[0], tag+" "):
		c.t.Fatalf("%q during %q", line, c.pending)
	default:
		c.pending = c.pending[1:]
	}
	return line, nil
}

var (
	uidItem   = regexp.MustCompile(`UID (\d+)`)
	flagsItem = regexp.MustCompile(`FLAGS \(([^)]*)\)`)
)

func (c *client) apply(line string) error {
	verb := ""
	if len(c.pending) > 0 {
		verb = strings.Fields(c.pending[0])[1]
	}
	opening := verb == "SELECT" || verb == "EXAMINE"
	mayExpunge := verb != "" && !slices.Contains([]string{"FETCH", "STORE", "SEARCH", "CLOSE"}, verb)
	words := append(strings.Fields(line), "")
	n, _ := strconv.Atoi(words[1])
	switch {
	case words[1] == "BYE":
		c.bye = line
	case strings.Contains(line, "[CLOSED]"):
		c.view, c.expunged = nil, nil
	case strings.Contains(line, "EMAILID"), words[1] == "ESEARCH" && !strings.Contains(strings.Join(c.pending, ""), "SEARCH"),
		!opening && (strings.Contains(line, "[UIDVALIDITY") || strings.Contains(line, "[UIDNEXT")):
		return errors.New("the client has not asked for it")
	case words[1] == "VANISHED":
		if !c.qresync || !mayExpunge {
			return errors.New("VANISHED is not allowed")
		}
		return c.vanish(words[2])
	case words[2] == "EXISTS":
		if n < len(c.view) {
			return errors.New("the count has shrunk")
		}
		c.view = append(c.view, slices.Repeat([]message{{flags: "?"}}, n-len(c.view))...)
	case words[2] == "EXPUNGE":
		if c.qresync || !mayExpunge || n < 1 || n > len(c.view) {
			return errors.New("EXPUNGE is not allowed")
		}
		c.expunged = append(c.expunged, c.view[n-1].uid)
		c.view = slices.Delete(c.view, n-1, n)
	case words[2] == "FETCH":
		if n < 1 || n > len(c.view) || strings.Contains(line, "MODSEQ") && !c.condstore {
			return errors.New("no such message, or MODSEQ is not allowed")
		}
		return c.view[n-1].update(line)
	}
	return nil
}

func (m *message) update(line string) error {
	if found := uidItem.FindStringSubmatch(line); found != nil {
		uid, _ := strconv.Atoi(found[1])
		if m.uid != 0 && m.uid != uid {
			return fmt.Errorf("that number is UID %d", m.uid)
		}
		m.uid = uid
	}
	if found := flagsItem.FindStringSubmatch(line); found != nil {
		flags := slices.DeleteFunc(strings.Fields(found[1]), func(flag string) bool { return flag == `\Recent` })
		slices.Sort(flags)
		m.flags = strings.Join(flags, " ")
	}
	return nil
}

func members(set string) (uids []int) {
	for part := range strings.SplitSeq(set, ",") {
		from, to, _ := strings.Cut(part, ":")
		first, _ := strconv.Atoi(from)
		last, _ := strconv.Atoi(to)
		for uid := first; uid <= max(first, last); uid++ {
			uids = append(uids, uid)
		}
	}
	return uids
}

func (c *client) vanish(set string) error {
	for _, uid := range members(set) {
		i := slices.IndexFunc(c.view, func(m message) bool { return m.uid == uid })
		if i < 0 { // one of the new messages, of which only the number is known
			i = slices.IndexFunc(c.view, func(m message) bool { return m.uid == 0 })
		}
		if i < 0 {
			return fmt.Errorf("UID %d is unknown", uid)
		}
		c.view, c.expunged = slices.Delete(c.view, i, i+1), append(c.expunged, uid)
	}
	return nil
}

// agrees reports whether all that the client knows is true.
func (c *client) agrees(truth []message) bool {
	return slices.EqualFunc(c.view, truth, func(m, real message) bool {
		return (m.uid == 0 || m.uid == real.uid) && (m.flags == "?" || m.flags == real.flags)
	})
}

// await reads in IDLE until the client agrees with the backend.
func (c *client) await(truth []message) {
	c.t.Helper()
	for !c.agrees(truth) {
		if _, err := c.read(patience); err != nil {
			c.t.Fatalf("%v after %q: the view is\n%v, want\n%v", err, c.seen, c.view, truth)
		}
	}
}

// verify checks the view after NOOP, and that the backend numbers the messages in the same way.
func (c *client) verify(truth []message) {
	c.t.Helper()
	if c.ok("NOOP"); !c.agrees(truth) {
		c.t.Fatalf("after %q the view is\n%v, want\n%v", c.seen, c.view, truth)
	}
	if slices.ContainsFunc(truth, func(m message) bool { return slices.Contains(c.expunged, m.uid) }) {
		c.t.Fatalf("UIDs %v were reported as expunged, but the backend has %v", c.expunged, truth)
	}
	if len(truth) > 0 {
		c.ok("FETCH 1:* (UID FLAGS)")
	}
	if !slices.Equal(c.view, truth) {
		c.t.Fatalf("the view is\n%v, want\n%v", c.view, truth)
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
