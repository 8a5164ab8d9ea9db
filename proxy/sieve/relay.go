package sieve

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"murder/internal/imapwire"
	"murder/internal/mbox"
	"murder/proxy/login"
)

// maxPending bounds the commands that a client may send ahead of the answers.
const maxPending = 256

// kind is what the relay does about the answer to a command.
type kind uint8

const (
	ordinary    kind = iota
	capability       // the backend's list, without what is ours
	refused          // not sent to the backend: the answer is ours
	change           // an OK waits for a synchronous replica
	upload           // a change that needs a replica, if its backend requires one
	deferred         // an upload that is refused, because there is no replica
	unsupported      // a script that is refused, because the replica would refuse it
	logout
)

// forwarded reports whether the backend gets the command.
func (k kind) forwarded() bool { return k != refused && k != deferred && k != unsupported }

// relay carries commands and answers after login. Commands that we answer ourselves are answered in
// their turn.
type relay struct {
	s    *login.Session
	b    *login.Backend
	user string
	// lacking returns the extensions that the backend's synchronous replica does not have.
	lacking func(context.Context, mbox.Server) []string
	missing atomic.Pointer[[]string] // its result for the latest refused script

	mu      sync.Mutex // also held while a line is written to the client
	changed sync.Cond
	pending []kind // commands without a complete answer, oldest first
	within  bool   // part of an answer has been written
	over    bool   // the client has logged out or is gone, or down has ended
	out     *bufio.Writer
}

func newRelay(s *login.Session, b *login.Backend, user string, lacking func(context.Context, mbox.Server) []string) *relay {
	r := &relay{s: s, b: b, user: user, lacking: lacking, out: bufio.NewWriter(s)}
	r.changed.L = &r.mu
	return r
}

// up carries commands. What a client has sent before its end is carried out, but for a line that is not whole.
func (r *relay) up() error {
	w := bufio.NewWriter(r.b)
	err := r.commands(w)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = cmp.Or(w.Flush(), io.EOF)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case errors.Is(err, imapwire.ErrLineTooLong), errors.Is(err, imapwire.ErrBadLiteral):
		if len(r.pending) == 0 && !r.within {
			r.s.Say("BYE \"Too long\"\r\n")
		}
	}
	r.over = true
	return err
}

func (r *relay) commands(w *bufio.Writer) error {
	for {
		if r.s.Reader.Buffered() == 0 {
			if err := w.Flush(); err != nil {
				return err
			}
		}
		line, err := imapwire.ReadLine(&r.s.Reader, nil, maxLine)
		if err != nil {
			return err
		}
		if len(bytes.TrimSpace(line)) == 0 {
			continue // Cyrus: empty lines go unanswered
		}
		if err := r.command(w, line); err != nil {
			return err
		}
	}
}

// command sends on or refuses the command that begins with a line.
func (r *relay) command(w *bufio.Writer, line []byte) error {
	k, args := classify(string(line))
	var lacking []string
	if k == upload {
		k = r.admit()
	}
	if k == upload && imapwire.HasPrefixFold(line, "PUTSCRIPT") { // only that has a script, and each query costs the replica a process
		lacking = r.lacking(r.s.Ctx, r.b.Server())
	}
	send := func(dst io.Writer) error { return r.copyCommand(dst, line, args, k.forwarded()) }

	if len(lacking) > 0 {
		var held heldCommand
		if err := send(&held); err != nil {
			return err
		}
		if held.requiresAny(lacking) {
			k = unsupported
			r.missing.Store(&lacking)
		}
		send = func(dst io.Writer) error { _, err := dst.Write(held.data); return err }
	}

	if err := r.room(w); err != nil {
		return err
	}
	if !r.expect(k) {
		return errors.New("backend is gone")
	}
	if k.forwarded() {
		return send(w)
	}
	if err := cmp.Or(send(io.Discard), w.Flush()); err != nil {
		return err
	}
	return r.answer()
}

// copyCommand copies a command's first line, and the literals and lines that follow. It checks the arguments of a forwarded one.
func (r *relay) copyCommand(dst io.Writer, line []byte, args arguments, forwarded bool) error {
	for {
		lit, has, err := imapwire.TrailingLiteral(line)
		if err != nil {
			return err
		}
		if _, err := dst.Write(append(line, '\r', '\n')); err != nil || !has || !lit.NonSync {
			return err
		}

		if _, err := io.CopyN(dst, &r.s.Reader, lit.Size); err != nil {
			return err
		}
		if line, err = imapwire.ReadLine(&r.s.Reader, nil, maxLine); err != nil {
			return err
		}
		if forwarded {
			if err := args.line(string(line)); err != nil {
				return err
			}
		}
	}
}

// classify looks at the first line of a command. Its arguments go on in the next lines.
func classify(line string) (kind, arguments) {
	verb, _, _ := strings.Cut(strings.TrimLeft(line, " "), " ")
	verb = strings.ToUpper(verb)
	args := arguments{strings: takes[verb]}
	switch err := args.line(line); {
	case err != nil, !oneCommand(line), verb == "UNAUTHENTICATE", verb == "STARTTLS":
		return refused, args
	case verb == "CAPABILITY":
		return capability, args
	case verb == "LOGOUT":
		return logout, args
	case verb == "PUTSCRIPT", verb == "RENAMESCRIPT", verb == "SETACTIVE":
		return upload, args
	case slices.Contains([]string{"LISTSCRIPTS", "GETSCRIPT", "CHECKSCRIPT", "HAVESPACE", "NOOP"}, verb):
		return ordinary, args
	}
	return change, args
}

// oneCommand reports whether the backend reads a line as one command. Cyrus: timsieved goes on behind the first thing that it does not
// understand, in the middle of a line.
func oneCommand(line string) bool {
	quoted := false
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case c == '"':
			quoted = !quoted
		case quoted && c == '\\':
			i++
		case c < ' ' && !(quoted && c == '\t') || c == 0x7f, !quoted && c == ' ' && (i == 0 || line[i-1] == ' '):
			return false
		}
	}
	return true
}

// room sends what has been said before anybody waits for the answers.
func (r *relay) room(w *bufio.Writer) error {
	r.mu.Lock()
	full := len(r.pending) >= maxPending
	r.mu.Unlock()
	if full {
		return w.Flush()
	}
	return nil
}

// expect notes a command; it waits while too many are unanswered, and returns false when no answer
// will come.
func (r *relay) expect(k kind) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.pending) >= maxPending && !r.over {
		r.changed.Wait()
	}
	if r.over {
		return false
	}
	r.pending = append(r.pending, k)
	return true
}

// answer writes the answers of ours whose turn it is.
func (r *relay) answer() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.answerLocked()
}

func (r *relay) answerLocked() error {
	for len(r.pending) > 0 && !r.pending[0].forwarded() && !r.within {
		response := no("", "Not possible on this connection")
		switch r.pending[0] {
		case deferred:
			response = no("TRYLATER", "The server of your scripts has no working replica")
		case unsupported:
			response = no("", "The script must not require these extensions, which your server's replica lacks: "+
				strings.Join(*r.missing.Load(), " "))
		default:
		}
		r.pending = r.pending[1:]
		_, _ = r.out.WriteString(response) // Flush has the error
	}
	return r.out.Flush()
}

// down carries answers.
func (r *relay) down() error {
	err := r.answers()
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != errClient && !r.over && !r.within {
		r.out.WriteString("BYE (TRYLATER) \"Backend connection lost\"\r\n")
	}
	r.over = true
	r.changed.Broadcast()
	if r.out.Flush() != nil {
		return errClient
	}
	return io.EOF // whatever it was: the client hears the end in good order
}

var (
	errClient  = errors.New("client does not read")
	errUnasked = errors.New("backend spoke unasked")
)

func (r *relay) answers() error {
	for {
		line, err := imapwire.ReadLine(&r.b.Reader, nil, maxLine)
		if err != nil {
			return err
		}
		if err := r.line(line); err != nil {
			return err
		}
	}
}

// line carries one line of an answer, with its literals.
func (r *relay) line(line []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	status, _, ends := final(string(line))
	if !r.within && status != "BYE" && !slices.ContainsFunc(r.pending, kind.forwarded) {
		r.s.Log.Warn("unexpected data from the backend; closing the session", "said", string(line[:min(len(line), 80)]))
		return errUnasked // the client would take it for the answer to his next command
	}
	if status == "OK" && len(r.pending) > 0 && (r.pending[0] == upload || r.pending[0] == change) {
		if err := r.awaitReplica(r.pending[0]); err != nil {
			return err
		}
	}

	dst := r.out
	if len(r.pending) > 0 && r.pending[0] == capability && ours(string(line)) {
		dst = bufio.NewWriter(io.Discard)
	}
	r.within = true
	for {
		lit, has, err := imapwire.TrailingLiteral(line)
		if err != nil {
			return err
		}
		if _, err := dst.Write(append(line, '\r', '\n')); err != nil {
			return errClient
		}
		if !has {
			break
		}
		if _, err := io.CopyN(dst, &r.b.Reader, lit.Size); err != nil {
			return err
		}
		if line, err = imapwire.ReadLine(&r.b.Reader, nil, maxLine); err != nil {
			return err
		}
	}
	if !ends {
		if r.b.Reader.Buffered() == 0 && r.out.Flush() != nil {
			return errClient
		}
		return nil
	}
	r.within = false
	if status == "BYE" || len(r.pending) > 0 && r.pending[0] == logout {
		r.over = true
	}
	if len(r.pending) > 0 {
		r.pending = r.pending[1:]
		r.changed.Broadcast()
	}
	if r.answerLocked() != nil {
		return errClient
	}
	return nil
}

// ours reports whether a line of capabilities is about the connection to us.
func ours(line string) bool {
	words, err := split(line)
	return err == nil && len(words) > 0 && words[0].isString &&
		(strings.EqualFold(words[0].text, "UNAUTHENTICATE") || strings.EqualFold(words[0].text, "STARTTLS"))
}

// farewell says BYE to a client who waits for nothing.
func (r *relay) farewell(reason string) bool {
	if !r.mu.TryLock() {
		return false // an answer is on its way
	}
	defer r.mu.Unlock()
	if len(r.pending) > 0 || r.within || r.over {
		return false
	}
	r.over = true
	r.out.WriteString("BYE (TRYLATER) " + quote(reason) + "\r\n")
	return r.out.Flush() == nil
}
