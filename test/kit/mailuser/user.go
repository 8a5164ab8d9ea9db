// Package mailuser creates a user who has one of everything that a move can lose, keeps that user busy, and counts the damage.
//
// It speaks only through imapline and lmtpline, and shares no code with what it judges.
package mailuser

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"strings"

	"murder/test/kit/imapline"
)

// Backend has the addresses of a backend. Without Sieve, scripts are left out.
type Backend struct{ IMAP, Sieve string }

// User describes an account. Admin acts for it at the backends, so only a Load through a frontend needs it to have a login.
type User struct {
	Name     string
	Password string // also Admin's; default labpass
	Admin    string // default cyrus
	// Reader is another user who may read one folder and has seen a part of it. Default "reader".
	Reader string
	// Unix says that the site has unixhierarchysep and altnamespace on, Virtual that it has virtual domains.
	Unix, Virtual bool
	// Basic leaves out all but folders, messages and flags, for the demo backends.
	Basic bool
}

// Size is how much mail a user gets in addition to the special folders.
type Size struct{ Folders, Messages int } // Messages is per folder

var (
	// Standard is the user of the benchmarks and long runs.
	Standard = Size{Folders: 20, Messages: 150}
	// Small is the user for CI.
	Small = Size{Folders: 2, Messages: 10}
)

// Folders that every user has.
const (
	SharedFolder = "shared" // Reader may read it
	LoadFolder   = "load"   // a Load appends to it
)

func (u User) password() string { return cmp.Or(u.Password, "labpass") }
func (u User) admin() string    { return cmp.Or(u.Admin, "cyrus") }

func (u User) reader() string {
	if _, domain, ok := strings.Cut(u.Name, "@"); ok && u.Virtual {
		return cmp.Or(u.Reader, "reader@"+domain)
	}
	return cmp.Or(u.Reader, "reader")
}

// path converts a name with "/" between its levels.
func (u User) path(name string) string {
	if u.Unix {
		return name
	}
	return strings.ReplaceAll(name, "/", ".")
}

// Folder returns the user's own name for a folder, whose levels are separated by "/".
func (u User) Folder(name string) string {
	if u.Unix || name == "INBOX" {
		return name
	}
	return u.path("INBOX/" + name)
}

func (u User) split() (local, domain string) {
	if local, domain, ok := strings.Cut(u.Name, "@"); ok && u.Virtual {
		return local, "@" + domain
	}
	return u.Name, ""
}

// Inbox returns the administrator's name for the inbox.
func (u User) Inbox() string {
	local, domain := u.split()
	return u.path("user/") + local + domain
}

// Root returns the internal name of the inbox.
func (u User) Root() string {
	local, domain := u.split()
	if domain != "" {
		domain = domain[1:] + "!"
	}
	return domain + "user." + strings.ReplaceAll(local, ".", "^")
}

// sharedName returns Reader's name for SharedFolder.
func (u User) sharedName() string {
	local, _ := u.split()
	if u.Unix {
		return "Other Users/" + local + "/" + SharedFolder
	}
	return "user." + local + "." + SharedFolder
}

func (u User) plain(as string) string {
	return base64.StdEncoding.EncodeToString([]byte(as + "\x00" + u.admin() + "\x00" + u.password()))
}

// Login opens a session of the user at a backend.
func (u User) Login(addr string) (*imapline.Conn, error) { return u.loginAs(addr, u.Name) }

func (u User) loginAs(addr, as string) (*imapline.Conn, error) {
	c, err := imapline.Dial(addr)
	if err != nil {
		return nil, err
	}
	c.Patience = patience
	if _, err := c.OK("AUTHENTICATE PLAIN %s", u.plain(as)); err != nil {
		c.Close()
		return nil, fmt.Errorf("logging in as %s: %w", as, err)
	}
	return c, nil
}

// session runs commands until one fails.
type session struct {
	conn *imapline.Conn
	err  error
}

func (s *session) do(format string, args ...any) []string {
	if s.err != nil {
		return nil
	}
	var r imapline.Reply
	r, s.err = s.conn.OK(format, args...)
	return r.Lines
}

func (u User) session(addr, as string, run func(*session)) error {
	c, err := u.loginAs(addr, as)
	if err != nil {
		return err
	}
	defer c.Close()
	s := &session{conn: c}
	run(s)
	return s.err
}

// Message returns a message of about size bytes that is unique for id.
func Message(id string, size int) string {
	const line = "The quick brown fox jumps over the lazy dog, and then it does so once again.\r\n"
	id = strings.Map(func(r rune) rune {
		if strings.ContainsRune(" @<>\"'&", r) {
			return '_'
		}
		return r
	}, id)
	head := fmt.Sprintf("From: sender@example.org\r\nDate: Thu, 1 Jan 2026 00:00:00 +0000\r\nSubject: %s\r\nMessage-ID: <%s@example.org>\r\n\r\n", id, id)
	return head + strings.Repeat(line, max(1, (size-len(head))/len(line)))
}

// Fill appends count messages of about size bytes to a mailbox, with varying flags. They are unique for prefix.
func Fill(c *imapline.Conn, mailbox, prefix string, count, size int) error {
	flags := []string{``, `\Seen`, `\Seen \Answered`, `\Flagged $Label1`, `work`}
	perCommand := 1
	if caps, err := c.OK("CAPABILITY"); err == nil && strings.Contains(strings.Join(caps.Lines, " "), "MULTIAPPEND") {
		perCommand = min(500, 1+(2<<20)/size)
	}
	for i := 0; i < count; {
		var messages strings.Builder
		for end := min(count, i+perCommand); i < end; i++ {
			m := Message(fmt.Sprint(prefix, ".", i), size)
			fmt.Fprintf(&messages, " (%s) \"%02d-Jan-2025 10:00:00 +0000\" {%d+}\r\n%s", flags[i%len(flags)], 1+i%28, len(m), m)
		}
		if _, err := c.OK("APPEND %s%s", imapline.Quote(mailbox), messages.String()); err != nil {
			return err
		}
	}
	return nil
}

func (u User) oddNames() []string {
	caret := "ca^ret"
	if u.Unix {
		caret = "dot.ted" // stored with a caret
	}
	return []string{"with space", "R&-D", "it's", caret, "no#1", "Entw&APw-rfe", "a+b", "(1) [2]", "x=y,z", "NIL",
		"one", "one/two", "one/two/three", "one/two/three/four"}
}

// Create creates the user at a backend, with folders of odd names, a special-use folder, subscriptions, flags, keywords,
// expunged messages, a deleted folder, an ACL, annotations, a quota, two scripts, and Reader's seen state.
func (u User) Create(at Backend, size Size) error {
	q := imapline.Quote
	err := u.session(at.IMAP, u.admin(), func(s *session) {
		if s.do("CREATE %s", q(u.Inbox())); !u.Basic {
			s.do("SETQUOTA %s (STORAGE 5000000)", q(u.Inbox()))
		}
	})
	if err == nil {
		err = u.session(at.IMAP, u.Name, func(s *session) { u.populate(s, size) })
	}
	if err != nil || u.Basic {
		return err
	}
	err = u.session(at.IMAP, u.reader(), func(s *session) {
		s.do("SELECT %s", q(u.sharedName()))
		s.do(`STORE 2:5 +FLAGS.SILENT (\Seen)`)
		s.do("UNSELECT")
	})
	if err != nil || at.Sieve == "" {
		return err
	}
	put := func(name string) string {
		script := "if header :is \"subject\" \"" + name + "\" { stop; }\r\n"
		return fmt.Sprintf("PUTSCRIPT %q {%d+}\r\n%s", name, len(script), script)
	}
	_, err = u.sieve(at.Sieve, put("spare"), put("in use"), `SETACTIVE "in use"`)
	return err
}

func (u User) populate(s *session, size Size) {
	name := func(folder string) string { return imapline.Quote(u.Folder(folder)) }
	fill := func(folder string, count int) {
		if folder != "INBOX" {
			s.do("CREATE %s", name(folder))
		}
		if s.err == nil {
			s.err = Fill(s.conn, u.Folder(folder), u.Name+"."+folder, count, 4096)
		}
	}
	fill("INBOX", 5)
	fill(LoadFolder, 1)
	fill(SharedFolder, 12)
	for i := range size.Folders {
		fill(fmt.Sprint("f", i), size.Messages)
	}
	for _, folder := range u.oddNames() {
		fill(folder, 1)
	}
	if u.Basic {
		return
	}
	fill("doomed", 2)
	s.do("DELETE %s", name("doomed"))
	s.do(`CREATE %s (USE (\Sent))`, name("Sent"))
	for _, folder := range []string{"INBOX", SharedFolder, "with space"} {
		s.do("SUBSCRIBE %s", name(folder))
	}
	s.do("SETACL %s %s lrs", name(SharedFolder), imapline.Quote(u.reader()))
	s.do("SETMETADATA %s (/private/comment \"mine\" /shared/comment {12+}\r\ntwo\r\n\"lines\")", name(SharedFolder))
	s.do("SELECT %s", name(SharedFolder))
	s.do(`STORE 1 ANNOTATION (/comment (value.priv "my note" value.shared "our note"))`)
	s.do(`STORE 7,12 +FLAGS.SILENT (\Deleted)`)
	s.do("CLOSE")
}
