package imap

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/internal/imapwire"
)

// command is one command of the client. Its first line has been read; literals are read by whoever
// executes it, whole or as a stream.
type command struct {
	tag       string
	name      string // verb in upper case, "UID FETCH" in two words
	verb      *verb
	line      []byte // without CRLF; valid until the next line is read
	args      int    // where the arguments start in line
	lit       imapwire.Literal
	open      bool // line ends in the announcement lit, whose octets have not been read
	inside    bool // what has been read of it ends where a literal may follow (see takesLiteral)
	annotates bool // it is about annotations
	// began is when the first line had been read.
	began time.Time
	// relayed is the backend's tagged line, once session.tagged has it.
	relayed []byte

	imapwire.Parser // over raw, once readWhole has run
}

// Errors of reading a command.
var (
	// errClient means that nothing more can be said to this client.
	errClient = errors.New("client connection lost")
	// errFlood is one of them: the client is sending more than we read to no purpose.
	errFlood = fmt.Errorf("%w: too much data after a refused command", errClient)
)

// parseCommand reads tag and verb of a line. The command is usable for an answer even with an error, and knows of its
// literal.
func parseCommand(line []byte) (*command, error) {
	c := &command{tag: "*", line: line}
	var wrong error
	if c.lit, c.open, wrong = imapwire.TrailingLiteral(line); wrong != nil {
		return c, wrong
	}
	tag, rest, ok := bytes.Cut(line, []byte(" "))
	if !ok || !isTag(tag) {
		return c, fmt.Errorf("%w: a tag and a command are needed", imapwire.ErrSyntax)
	}
	c.tag = string(tag)
	word, rest := cutAtom(rest)
	c.name = strings.ToUpper(string(word))
	if c.name == "UID" && len(rest) > 1 {
		word, rest = cutAtom(rest[1:])
		c.name = "UID " + strings.ToUpper(string(word))
	}
	c.args = len(line) - len(rest)
	if c.name == "" {
		return c, fmt.Errorf("%w: no command", imapwire.ErrSyntax)
	}
	return c, nil
}

// removes reports whether the command removes messages, or a mailbox, for its client.
func (c *command) removes() bool {
	switch c.name {
	case "EXPUNGE", "UID EXPUNGE", "MOVE", "UID MOVE", "REPLACE", "UID REPLACE", "DELETE", "RENAME":
		return true
	}
	return false
}

func cutAtom(b []byte) (word, rest []byte) {
	if i := bytes.IndexByte(b, ' '); i >= 0 {
		return b[:i], b[i:]
	}
	return b, nil
}

// isTag reports whether b is a tag (RFC 9051 section 9): ASTRING-CHARs without "+".
func isTag(b []byte) bool {
	if len(b) == 0 || len(b) > 1000 {
		return false
	}
	for _, c := range b {
		if !imapwire.IsAstringChar(c) || c == '+' {
			return false
		}
	}
	return true
}

// maxFreshLine limits the lines of a client that has not logged in.
const maxFreshLine = 64 << 10

func (s *session) lineLimit() int {
	if s.phase == fresh {
		return min(s.cfg.Limits.Line, maxFreshLine)
	}
	return s.cfg.Limits.Line
}

// readWhole reads the rest of the command into memory, grants its literals and readies the parser.
// A command that is too long costs the client the command when its rest can be skipped.
func (s *session) readWhole(c *command) error {
	limit := s.cfg.Limits.Arguments
	raw := bytes.Clone(c.line)
	for c.open {
		if c.lit.Size > int64(limit-len(raw)) {
			return s.refuseLiteral(c, no("TOOBIG", "Too many arguments"))
		}
		if !c.lit.NonSync {
			raw = append(raw[:len(raw)-1], "+}"...)
			if err := s.say("+ Go ahead\r\n"); err != nil {
				return err
			}
		}
		raw = append(raw, "\r\n"...)
		err := s.in.CopyN(c.lit.Size, func(p []byte) error { raw = append(raw, p...); return nil })
		if err != nil {
			return fmt.Errorf("%w: %w", errClient, err)
		}
		if raw, err = s.nextLine(raw, c); err != nil {
			return err
		}
		if len(raw) > limit+s.lineLimit() {
			return fmt.Errorf("%w: arguments too long", errClient)
		}
	}
	c.line = raw
	c.Parser = imapwire.Parser{Data: raw, Pos: c.args}
	return nil
}

// nextLine appends the line after a literal and notes whether it announces another.
func (s *session) nextLine(dst []byte, c *command) ([]byte, error) {
	start := len(dst)
	dst, err := s.in.AppendLine(dst, s.lineLimit())
	if err != nil {
		return dst, fmt.Errorf("%w: %w", errClient, err)
	}
	s.modseq = s.modseq || mentionsModseq(dst[start:])
	c.lit, c.open, err = imapwire.TrailingLiteral(dst[start:])
	if err != nil {
		return dst, fmt.Errorf("%w: %w", errClient, err)
	}
	return dst, nil
}

// maxSwallow bounds what is read to no purpose after a refusal; beyond it the connection ends.
const maxSwallow = 64 << 20

// refuseLiteral gives up a command whose next literal has not been read: a synchronising one is
// never sent then, others must be read and dropped (RFC 7888 section 4).
func (s *session) refuseLiteral(c *command, because error) error {
	left := int64(maxSwallow)
	for c.open && c.lit.NonSync {
		if left -= c.lit.Size; left < 0 {
			return errFlood
		}
		if err := s.in.CopyN(c.lit.Size, func([]byte) error { return nil }); err != nil {
			return fmt.Errorf("%w: %w", errClient, err)
		}
		var err error
		if s.buf, err = s.nextLine(s.buf[:0], c); err != nil {
			return err
		}
	}
	c.open = false
	return because
}

// mailbox takes the arguments up to the one that names the mailbox, by the table.
func (c *command) mailbox() (ext string, err error) {
	for range c.verb.mailbox {
		if ext, err = c.Arg(); err != nil {
			return "", err
		}
	}
	return ext, nil
}
