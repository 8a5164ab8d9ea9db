package backend

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"murder/internal/mbox"
)

// maxProbeBytes limits what a probe reads.
const maxProbeBytes = 64 << 10

// goodbye is a protocol's shortest dialogue: the greeting, a command that ends the session, and its response. A response
// ends with the first line that has one of the prefixes; greeted and done begin the positive ones.
type goodbye struct {
	greeted, command, done string
	negative               []string
}

var goodbyes = [services]goodbye{
	IMAP:  {"* OK", "p LOGOUT", "p OK", []string{"p "}},
	LMTP:  {"220 ", "QUIT", "221", []string{"4", "5"}},
	POP3:  {"+OK", "QUIT", "+OK", []string{"-ERR"}},
	Sieve: {"OK", "LOGOUT", "OK", []string{"NO", "BYE"}},
	NNTP:  {"20", "QUIT", "205", []string{"4", "5"}},
	HTTP:  {greeted: "HTTP/"},
}

// Probe tests a service with a dialogue that needs no login, and records the result: a failure begins an outage, and a
// success ends it and closes the breaker. It returns within 3 s, unless the service is known to greet slowly.
// A service that does not greet while its other connections work is busy, which changes nothing.
func (s *Set) Probe(ctx context.Context, name mbox.Server, svc Service) {
	terms, srv := s.use(name)
	if terms.Fenced {
		return
	}
	b, m, began := &srv.breakers[svc], &srv.monitors[svc], time.Now()
	patience := m.patience()
	if !m.refuses() {
		patience += quietAfter + LastChance // the monitor decides whether it is hung
		defer m.remove(m.add(func(error) {}))
	}
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := s.aside(limited, name, svc, func(conn net.Conn) error {
		in := bufio.NewReader(io.LimitReader(conn, maxProbeBytes))
		stop := srv.makeRoom(svc)
		_, err := in.Peek(1)
		if stop(); err != nil {
			return err
		}
		m.hear()
		m.greeted(time.Since(began))
		return goodbyes[svc].run(conn, in)
	})
	switch {
	case ctx.Err() != nil:
	case err == nil:
		b.probed(time.Now())
	case errors.Is(err, ErrLoop):
		s.looped(srv, svc, err)
	case Cause(err) != notResponding || !m.heardSince(began):
		b.down(began, time.Now(), err)
	}
}

// patience is how long a greeting may take.
func (m *monitor) patience() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.patienceLocked()
}

func (m *monitor) patienceLocked() time.Duration { return max(probeWait, 2*m.greeting) }

func (m *monitor) heardSince(t time.Time) bool { return time.Duration(m.heard.Load()) > t.Sub(m.epoch) }

// probed records a successful probe.
func (b *breaker) probed(now time.Time) {
	b.ok(now)
	b.worked(now)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used, b.triedAt = true, now
}

func (g goodbye) run(conn net.Conn, in *bufio.Reader) error {
	if err := g.expect(in, g.greeted); err != nil || g.command == "" {
		return err
	}
	if _, err := io.WriteString(conn, g.command+"\r\n"); err != nil {
		return err
	}
	return g.expect(in, g.done)
}

// expect reads up to the end of a response, and returns an error unless that is positive.
func (g goodbye) expect(in *bufio.Reader, positive string) error {
	var last string
	for {
		line, err := in.ReadString('\n')
		switch line = strings.TrimSpace(line); {
		case err != nil && strings.HasPrefix(last, "* BYE"):
			return fmt.Errorf("it turns clients away: %.200q", last)
		case err != nil:
			return err
		case strings.HasPrefix(line+" ", positive):
			return nil
		}
		for _, prefix := range g.negative {
			if strings.HasPrefix(line, prefix) {
				return fmt.Errorf("it turns clients away: %.200q", line)
			}
		}
		if !strings.HasPrefix(last, "* BYE") {
			last = line
		}
	}
}

// aside runs a dialogue on a connection that bypasses the breaker and the connection limits. For HTTP, which has no
// greeting, it first sends a request.
func (s *Set) aside(ctx context.Context, name mbox.Server, svc Service, talk func(net.Conn) error) error {
	terms, srv := s.use(name)
	c := &Conn{set: s, terms: terms, srv: srv, svc: svc}
	err := c.open(ctx)
	if c.raw == nil {
		return err
	}
	defer func() { _ = c.disconnect() }() // the dialogue has decided the result
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = c.raw.SetDeadline(time.Unix(1, 0)) })() // fails only if it is closed
	if svc == HTTP {
		if _, err := io.WriteString(c.Conn, "OPTIONS * HTTP/1.1\r\nHost: "+terms.Host+"\r\nConnection: close\r\n\r\n"); err != nil {
			return err
		}
	}
	return talk(c.Conn)
}
