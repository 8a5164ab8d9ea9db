package demo

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// adminListener adds Cyrus's administrative commands to go-imap's server, which cannot be extended: the connection
// executes them itself, and hands on everything else.
type adminListener struct {
	net.Listener
	b *Backend
}

func (l adminListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &adminConn{Conn: conn, session: session{b: l.b}, in: bufio.NewReader(conn), staged: map[string][]byte{}}, nil
}

// adminConn hands on at most one line per Read. So the server has finished a command when it reads the next one's start.
type adminConn struct {
	net.Conn
	session
	in      *bufio.Reader
	out     bytes.Buffer      // the untagged responses of the current command
	staged  map[string][]byte // messages for the next SYNCAPPLY MAILBOX, by GUID
	greeted bool

	rest      []byte           // of the current line
	inCommand bool             // the next line continues a command
	literal   imapwire.Literal // what is left of the literal that the last line announced
	invited   atomic.Bool      // the server has sent a continuation request since that line
}

// adminCommands have the least number of arguments, and the code.
var adminCommands = map[string]struct {
	args int
	run  func(*adminConn, []value) error
}{
	"SYNCGET":     {2, (*adminConn).syncGet},
	"SYNCAPPLY":   {2, (*adminConn).syncApply},
	"SYNCRESTART": {0, func(c *adminConn, _ []value) error { clear(c.staged); return nil }},
	"XFER":        {2, (*adminConn).xfer},
	"MUPDATEPUSH": {1, (*adminConn).push},
	"LOCALDELETE": {1, (*adminConn).localDelete},
	"GETACL":      {1, (*adminConn).getACL},
	"SETACL":      {3, (*adminConn).setACL},
	"GETMETADATA": {2, (*adminConn).getMetadata},
	"GETQUOTA":    {1, func(*adminConn, []value) error { return no("", "Quota root does not exist") }},
	"SETQUOTA":    {2, func(*adminConn, []value) error { return no("", "Demo backends have no quotas") }},

	"GETQUOTAROOT": {1, func(*adminConn, []value) error { return nil }},
}

// Close closes the connection; the server closes the session.
func (c *adminConn) Close() error { return c.Conn.Close() }

func (c *adminConn) Write(p []byte) (int, error) {
	if !c.greeted { // Cyrus names itself in the greeting
		c.greeted = true
		_, err := c.Conn.Write(bytes.Replace(p, []byte("IMAP server ready"), []byte(c.b.cfg.Name+" server ready"), 1))
		return len(p), err
	}
	if bytes.HasPrefix(p, []byte("+ ")) {
		c.invited.Store(true)
	}
	_, err := c.Conn.Write(c.amend(p))
	return len(p), err
}

func (c *adminConn) Read(p []byte) (int, error) {
	for len(c.rest) == 0 {
		if c.literal.Size > 0 && !c.literal.NonSync && !c.invited.Load() { // the server has refused it
			c.literal.Size, c.inCommand = 0, false
		}
		if c.literal.Size > 0 {
			n, err := c.in.Read(p[:min(int64(len(p)), c.literal.Size)])
			c.literal.Size -= int64(n)
			return n, err
		}
		if err := c.nextLine(); err != nil {
			return 0, err
		}
	}
	n := copy(p, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

// Cyrus takes a partition or a unique ID after the name, and go-imap does not. There is one partition, and any ID will do.
var createParameter = regexp.MustCompile(`^(\S+ (?i:CREATE) .+) (?:` + partition + `|\(MAILBOXID \w+\))\r\n$`)

// nextLine executes an administrative command, or puts a line of another command into c.rest.
func (c *adminConn) nextLine() error {
	if c.admin && !c.inCommand {
		if tag, verb := c.peekCommand(); adminCommands[verb].run != nil {
			return c.execute(tag, verb)
		}
	}
	line, err := c.in.ReadSlice('\n')
	if len(line) == 0 {
		return err
	}
	if !c.inCommand {
		if done, err := c.identify(line); done {
			return err
		}
		if create := createParameter.FindSubmatch(line); create != nil && c.admin {
			line = append(bytes.Clone(create[1]), "\r\n"...)
		}
	}
	c.invited.Store(false)
	c.rest = line
	c.literal, c.inCommand, _ = imapwire.TrailingLiteral(bytes.TrimRight(line, "\r\n"))
	c.inCommand = c.inCommand || err != nil
	return nil
}

// peekCommand returns the first two words of the next line.
func (c *adminConn) peekCommand() (tag, verb string) {
	for n := 1; ; n++ {
		head, err := c.in.Peek(n)
		if err != nil {
			return "", ""
		}
		if last := head[n-1]; last == '\n' || last == ' ' && bytes.Count(head, []byte{' '}) == 2 {
			tag, verb, _ = strings.Cut(strings.TrimSpace(string(head)), " ")
			return tag, strings.ToUpper(verb)
		}
	}
}

const adminIdleTimeout = 30 * time.Minute

func (c *adminConn) execute(tag, verb string) error {
	c.SetDeadline(time.Now().Add(adminIdleTimeout))
	words, err := parser{c.in, func() { fmt.Fprint(c.Conn, "+ go ahead\r\n") }}.values('\n', 0)
	if err != nil {
		fmt.Fprint(c.Conn, "* BYE Syntax error\r\n")
		return io.EOF
	}
	command, status := adminCommands[verb], "OK Completed"
	if len(words) < 2+command.args {
		status = "BAD Missing required argument"
	} else if err := command.run(c, words[2:]); err != nil {
		status = "NO " + reason(err)
	}
	fmt.Fprintf(&c.out, "%s %s\r\n", tag, status)
	_, err = c.out.WriteTo(c.Conn)
	return err
}

// reason is an error as one line of a response.
func reason(err error) string {
	if refusal, ok := errors.AsType[*imap.Error](err); ok {
		return refusal.Text
	}
	return strings.Join(strings.Fields(err.Error()), " ")
}

func (c *adminConn) respond(keyword string, v value) { fmt.Fprintf(&c.out, "* %s %s\r\n", keyword, v) }

// wire translates names as they are sent, in modified UTF-7.
func (c *adminConn) wire() mbox.Viewer { return c.b.cfg.Namespace.View(c.user, true, false) }

// locked calls run with the internal name of an existing mailbox, under its owner's lock.
func (c *adminConn) locked(name value, run func(mbox.Name) error) error {
	n, err := c.wire().Internal(mbox.Extern(name.text))
	if err != nil {
		return err
	}
	defer c.b.lock(n)()
	if !c.b.has(n) {
		return errNoMailbox
	}
	return run(n)
}

func (c *adminConn) push(args []value) error { return c.locked(args[0], c.b.activate) }

func (c *adminConn) localDelete(args []value) error {
	return c.locked(args[0], func(n mbox.Name) error {
		if owner, _ := c.b.cfg.Namespace.Owner(n); n.IsInbox() {
			c.b.dropUser(owner)
		}
		c.b.drop(n)
		return nil
	})
}

func (c *adminConn) getACL(args []value) error {
	n, err := c.wire().Internal(mbox.Extern(args[0].text))
	if err != nil {
		return err
	}
	return c.b.peek(n, func(f *folder) {
		fmt.Fprintf(&c.out, "* ACL %s", args[0])
		for id, rights := range f.acl.Entries {
			fmt.Fprintf(&c.out, " %s %s", str(id), str(rights))
		}
		c.out.WriteString("\r\n")
	})
}

func (c *adminConn) setACL(args []value) error {
	return c.locked(args[0], func(n mbox.Name) error {
		err := c.b.peek(n, func(f *folder) {
			var acl string
			for id, rights := range f.acl.Entries {
				if id != args[1].text {
					acl += id + "\t" + rights + "\t"
				}
			}
			if args[2].text != "" {
				acl += args[1].text + "\t" + args[2].text + "\t"
			}
			f.acl = mbox.ACL(acl)
		})
		return errors.Join(err, c.b.activate(n))
	})
}

const (
	vendorEntries = "/shared/vendor/cmu/cyrus-imapd/"
	capacity      = 1 << 30 // the size of the disk that the server reports
)

// getMetadata knows a mailbox's size and the server's free space.
func (c *adminConn) getMetadata(args []value) error {
	entry := args[1]
	if len(entry.items) > 0 {
		entry = entry.items[0]
	}
	respond := func(text string) {
		fmt.Fprintf(&c.out, "* METADATA %s (%s %q)\r\n", args[0], entry, text)
	}
	switch entry.text {
	case vendorEntries + "freespace/total":
		c.b.mu.Lock()
		defer c.b.mu.Unlock()
		free := int64(capacity)
		for _, f := range c.b.folders {
			free -= f.size()
		}
		respond(fmt.Sprintf("%d;%d", max(free, 0)>>10, capacity>>10))
	case vendorEntries + "size":
		n, err := c.wire().Internal(mbox.Extern(args[0].text))
		if err != nil {
			return err
		}
		return c.b.peek(n, func(f *folder) { respond(fmt.Sprint(f.size())) })
	}
	return nil
}
