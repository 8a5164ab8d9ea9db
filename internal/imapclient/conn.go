// Package imapclient is an IMAP client for Cyrus backends: it connects, authenticates and runs commands.
//
// Conn.Run is for commands with a short response. Conn.Stream sends and receives data of any size in constant memory.
// The IMAP frontend uses this package to log in, and then relays on the connection itself.
package imapclient

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"murder/internal/backend"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

const (
	// maxGreeting limits the greeting. maxResponse and maxLines limit what Run holds in memory.
	maxGreeting = 64 << 10
	maxResponse = 4 << 20
	maxLines    = 1000
)

var (
	// ErrProtocol means that the connection failed or the server broke the protocol. It wraps backend.ErrDown.
	ErrProtocol = fmt.Errorf("IMAP session failed: %w", backend.ErrDown)
	// ErrMultipleCommands means that a command has a line break outside a literal. Nothing was sent.
	ErrMultipleCommands = errors.New("line break in a command")
)

// StatusError is a NO or BAD response. The connection remains usable. It wraps ErrProtocol, so that a caller who expects
// no refusal treats the backend as unavailable.
type StatusError struct {
	Status     imapwire.Status
	Code, Text string
}

func (e *StatusError) Error() string { return fmt.Sprintf("refused: %.200s", e.Text) }

func (e *StatusError) Unwrap() error { return ErrProtocol }

// Conn is an authenticated connection. It runs one command at a time. The fields are exported for the relay, which takes
// a connection over and hands it back.
type Conn struct {
	Server mbox.Server
	Net    *backend.Conn
	In     *imapwire.Reader
	Caps   Caps
	Opened time.Time
	// Greeting is the text of the greeting, without its response code.
	Greeting string
	// Hello is the ID command given to the Dialer, if it could not be sent before the login.
	Hello string
	// A tag is TagPrefix followed by the next TagSeq.
	TagPrefix string
	TagSeq    int
}

func newConn(server mbox.Server, nc *backend.Conn, hello string) *Conn {
	c := &Conn{Server: server, Net: nc, Hello: hello, TagPrefix: "." + rand.Text()[:6] + "-", Opened: time.Now()}
	c.resetReader()
	return c
}

// resetReader starts reading from the connection. The server sends its greeting and its responses to ID and to the login
// in separate packets, so each is acknowledged at once. Under TLS, packets may precede the first byte.
func (c *Conn) resetReader() {
	c.In = imapwire.NewReader(c.Net)
	layered := imapwire.RawConn(c.Net.Conn) == nil
	c.In.OnWait = func() {
		if c.In.Total > 0 || layered {
			QuickAck(c.In, c.Net)
		}
	}
}

// QuickAck acknowledges what r has read from nc without TCP's usual delay. It does nothing in the middle of a long
// literal, where that would only cause more and smaller packets.
func QuickAck(r *imapwire.Reader, nc *backend.Conn) {
	if r.Remaining() <= imapwire.ChunkSize {
		nc.Acknowledge()
	}
}

func (c *Conn) nextTag() string {
	c.TagSeq++
	return c.TagPrefix + strconv.Itoa(c.TagSeq)
}

// Send writes commands in one packet, without waiting for a response, and returns the tag of the last.
func (c *Conn) Send(cmds ...string) (tag string, err error) {
	var text strings.Builder
	for _, cmd := range cmds {
		tag = c.nextTag()
		text.WriteString(tag + " " + cmd + "\r\n")
	}
	if _, err := io.WriteString(c.Net, text.String()); err != nil {
		return "", protocolError(err)
	}
	return tag, nil
}

// Run sends a command, which may contain literals, and returns the untagged responses with their literals in place.
// NO and BAD are a *StatusError. It fails beyond 1,000 responses or 4 MiB. The caller sets the deadline of Net.
func (c *Conn) Run(cmd string) (untagged []string, err error) {
	pieces := imapwire.SplitCommand([]byte(cmd + "\r\n"))
	if pieces == nil {
		return nil, ErrMultipleCommands
	}
	tag, err := c.Send(string(bytes.TrimSuffix(pieces[0], []byte("\r\n"))))
	if err != nil {
		return nil, err
	}
	for left := maxResponse; len(untagged) < maxLines; {
		line, err := c.In.ReadResponse(left)
		if err != nil {
			return nil, protocolError(err)
		}
		if isBye(line) && !strings.EqualFold(cmd, "LOGOUT") {
			return nil, protocolError(ParseBye(line))
		}
		if line[0] == '+' && len(pieces) > 1 {
			pieces = pieces[1:]
			if _, err := c.Net.Write(pieces[0]); err != nil {
				return nil, protocolError(err)
			}
			continue
		}
		if left -= len(line); !strings.HasPrefix(string(line), tag+" ") {
			untagged = append(untagged, string(bytes.TrimRight(line, "\r\n")))
			continue
		}
		return untagged, statusError(line)
	}
	return nil, fmt.Errorf("%w: response too long", ErrProtocol)
}

// RunContext is Run that ends with ctx. Any failure other than NO or BAD closes the connection.
func (c *Conn) RunContext(ctx context.Context, cmd string) (untagged []string, err error) {
	err = c.within(ctx, func() error {
		untagged, err = c.Run(cmd)
		return err
	})
	return untagged, err
}

// within runs one command. If that stops halfway, the position in the stream is unknown, so the connection is closed.
func (c *Conn) within(ctx context.Context, run func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { c.Net.Close() })()
	err := run()
	var refused *StatusError
	if err == nil || errors.As(err, &refused) || errors.Is(err, ErrMultipleCommands) {
		return err
	}
	c.Net.Close()
	if ctx.Err() != nil {
		return protocolError(ctx.Err())
	}
	return err
}

// Examine opens a mailbox read-only and returns its UIDVALIDITY.
func (c *Conn) Examine(mailbox string) (validity string, err error) {
	untagged, err := c.Run(string(imapwire.AppendString([]byte("EXAMINE "), mailbox)))
	for _, line := range untagged {
		if _, code, _ := imapwire.ParseStatus([]byte(line)); imapwire.CodeName(code) == "UIDVALIDITY" {
			validity = strings.TrimPrefix(code[len("UIDVALIDITY"):], " ")
		}
	}
	return validity, err
}

// Logout sends LOGOUT and closes the connection without waiting for the response.
func (c *Conn) Logout() { c.Net.Leave(c.nextTag() + " LOGOUT\r\n") }

// statusError returns nil for a tagged OK.
func statusError(tagged []byte) error {
	if st, code, text := imapwire.ParseStatus(tagged); st != imapwire.OK {
		return &StatusError{st, code, text}
	}
	return nil
}

func protocolError(err error) error { return fmt.Errorf("%w: %w", ErrProtocol, err) }
