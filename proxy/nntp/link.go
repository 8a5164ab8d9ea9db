package nntp

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/proxy/login"
)

const (
	// patience is how long a backend may be silent while an answer is due.
	patience = time.Minute
	// mostLinks is how many connections to backends a session keeps.
	mostLinks = 8
)

// link is a connection to a backend that is signed on in the user's name.
type link struct {
	*login.Backend
	group string // selected there
}

func (s *session) closeLinks() {
	for server := range s.links {
		s.drop(server)
	}
}

func (s *session) drop(server mbox.Server) {
	if l := s.links[server]; l != nil {
		l.Close()
		delete(s.links, server)
	}
}

// ask sends a command to a server and returns the first line of the answer. What has come of it may be asked again: when
// the connection proves dead, as after the few minutes of silence for which Cyrus keeps one, it asks over a new one.
func (s *session) ask(server mbox.Server, group, command string) (*link, string, error) {
	for {
		l, fresh := s.links[server], false
		if l == nil {
			if len(s.links) >= mostLinks {
				s.closeLinks()
			}
			b, err := s.srv.Open(s.Ctx, server, s.user, signOn)
			if err != nil {
				return nil, "", err
			}
			l, fresh = &link{Backend: b}, true
			s.links[server] = l
		}
		answer, err := s.askIn(l, group, command)
		if err == nil {
			return l, answer, nil
		}
		s.drop(server)
		if fresh || s.Ctx.Err() != nil {
			return nil, "", err
		}
	}
}

// askIn asks within a group, "" for any, at the article where the client is.
func (s *session) askIn(l *link, group, command string) (string, error) {
	defer l.Watch()() // the session may have groups on other backends
	var before []string
	if group != "" && l.group != group {
		if before = append(before, "GROUP "+group); s.article != "" && group == s.group {
			before = append(before, "STAT "+s.article)
		}
	}
	for _, c := range before {
		if _, err := l.say(c); err != nil {
			return "", err
		}
		l.group = group
	}
	return l.say(command)
}

// say sends a command and returns the first line of the answer.
func (l *link) say(command string) (string, error) {
	if err := l.Say(command + "\r\n"); err != nil {
		return "", err
	}
	l.SetReadDeadline(time.Now().Add(patience))
	answer, err := l.ReadLine()
	if err == nil && (len(answer) < 3 || answer[:3] == "400") {
		err = fmt.Errorf("%w: %s", backend.ErrDown, answer)
	}
	return answer, err
}

// pass gives the client an answer: the first line, and those that follow it.
func (s *session) pass(l *link, answer string, more bool) error {
	w := bufio.NewWriterSize(s, 32<<10)
	fmt.Fprint(w, answer, "\r\n")
	if more {
		err := l.lines(func(piece []byte, _ bool) error {
			_, err := w.Write(piece)
			return err
		})
		if err != nil { // the client must not take this for the end
			s.Log.Warn("a response was truncated", "backend", string(l.Server()), "err", err)
			return errLeave
		}
		fmt.Fprint(w, ".\r\n")
	}
	return w.Flush()
}

// lines is eachLine for an answer of the backend, which may be silent only while the client takes what there is.
func (l *link) lines(take func(piece []byte, begins bool) error) error {
	return eachLine(&l.Reader, func(piece []byte, begins bool) error {
		err := take(piece, begins)
		l.SetReadDeadline(time.Now().Add(patience))
		return err
	})
}

// eachLine hands on the lines of an article or list, with their ends, up to the one that is a single dot. Long ones come
// in pieces.
func eachLine(r *bufio.Reader, take func(piece []byte, begins bool) error) error {
	for begins := true; ; {
		piece, err := r.ReadSlice('\n')
		whole := err == nil
		if !whole && !errors.Is(err, bufio.ErrBufferFull) {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
		if begins && whole && strings.TrimRight(string(piece), "\r\n") == "." {
			return nil
		}
		if err := take(piece, begins); err != nil {
			return err
		}
		begins = whole
	}
}

// signOn is the dialogue with a backend from its greeting until it has accepted authz.
func signOn(ctx context.Context, b *login.Backend, authz string) error {
	greeting, err := b.ReadLine()
	if err != nil {
		return err
	}
	if !strings.HasPrefix(greeting, "20") {
		return fmt.Errorf("%w: %s", backend.ErrDown, greeting)
	}
	caps, err := b.Capabilities("CAPABILITIES", "101")
	if err != nil {
		return err
	}
	if b.NeedStartTLS() {
		if _, ok := caps["STARTTLS"]; !ok {
			return fmt.Errorf("%w: STARTTLS is not offered", backend.ErrTLS)
		}
		if answer, err := b.Ask("STARTTLS"); err != nil || !strings.HasPrefix(answer, "382") {
			return fmt.Errorf("%w: %s", errors.Join(backend.ErrTLS, err), answer)
		}
		if err := b.StartTLS(ctx); err != nil {
			return err
		}
		if caps, err = b.Capabilities("CAPABILITIES", "101"); err != nil {
			return err
		}
	}
	result := func(answer string, err error) ([]byte, bool, error) {
		code, text, _ := strings.Cut(answer, " ")
		switch {
		case err != nil:
			return nil, false, err
		case code == "281":
			return nil, true, nil
		case code == "383", code == "283":
			challenge, err := decode(text)
			if err != nil {
				err = fmt.Errorf("%w: %w", login.ErrProtocol, err)
			}
			return challenge, code == "283", err
		}
		return nil, false, fmt.Errorf("%w: %s", login.ErrOurIdentity, answer)
	}
	start := func(mech string, initial []byte) ([]byte, bool, error) {
		command := "AUTHINFO SASL " + mech
		if initial != nil {
			command += " " + encode(initial)
		}
		return result(b.Ask(command))
	}
	more := func(response []byte) ([]byte, bool, error) { return result(b.Ask(encode(response))) }
	return b.SignOn(strings.Fields(caps["SASL"]), authz, start, more)
}
