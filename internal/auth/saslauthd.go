package auth

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Saslauthd asks the daemon of that name over its Unix socket: what Cyrus sites have already, and
// the way to PAM and LDAP without cgo.
//
// The request is four strings (login, password, service, realm), each after its length in two
// octets; the answer is one such string that begins with OK or NO. A NO does not say whether the
// user exists.
type Saslauthd struct {
	Path  string // of the socket; "" means /run/saslauthd/mux
	Realm string // for names without one
	// Virtual says that a name's domain selects the mailbox, so saslauthd must compare it.
	Virtual bool

	once    sync.Once
	turn    chan struct{}             // to connect
	checked atomic.Pointer[time.Time] // when saslauthd last refused a nonexistent domain
}

// Verify implements Source.
func (s *Saslauthd) Verify(ctx context.Context, user, password string, c Conn) (Account, error) {
	if err := s.ask(ctx, user, password, c); err != nil {
		return Account{}, err
	}
	if err := s.checkDomain(ctx, user, password, c); err != nil {
		return Account{}, err
	}
	return Account{Name: user}, nil
}

func (s *Saslauthd) ask(ctx context.Context, user, password string, c Conn) error {
	// Cyrus: libsasl splits at the last "@".
	login, realm := user, s.Realm
	if i := strings.LastIndexByte(user, '@'); i >= 0 {
		login, realm = user[:i], user[i+1:]
	}
	path := s.Path
	if path == "" {
		path = "/run/saslauthd/mux"
	}
	var request []byte
	for _, field := range []string{login, password, saslService(c.Protocol), realm} {
		if len(field) > 1<<16-1 {
			return ErrRejected
		}
		request = binary.BigEndian.AppendUint16(request, uint16(len(field)))
		request = append(request, field...)
	}
	answer, err := s.exchange(ctx, path, request)
	switch {
	case err != nil:
		return fmt.Errorf("querying saslauthd: %w: %w", ErrUnavailable, err)
	case strings.HasPrefix(answer, "OK"):
		return nil
	case strings.HasPrefix(answer, "NO"):
		return ErrRejected
	}
	return fmt.Errorf("querying saslauthd: %w: response %.20q", ErrUnavailable, answer)
}

func (s *Saslauthd) exchange(ctx context.Context, path string, request []byte) (string, error) {
	conn, err := s.connect(ctx, path)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })()
	if _, err := conn.Write(request); err != nil {
		return "", err
	}
	var size [2]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return "", err
	}
	answer := make([]byte, binary.BigEndian.Uint16(size[:]))
	_, err = io.ReadFull(conn, answer)
	return string(answer), err
}

// connect waits for as long as ctx allows where the daemon is busy: few connections wait in its queue, and the
// kernel refuses more at once.
//
// Cyrus: libsasl blocks there.
func (s *Saslauthd) connect(ctx context.Context, path string) (net.Conn, error) {
	const pause = 5 * time.Millisecond
	s.once.Do(func() { s.turn = make(chan struct{}, 1) })
	select {
	case s.turn <- struct{}{}: // in the order of arrival
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("it is busy: %w", ctx.Err())
	}
	var d net.Dialer
	for {
		conn, err := d.DialContext(ctx, "unix", path)
		if !errors.Is(err, syscall.EAGAIN) {
			return conn, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, fmt.Errorf("it is busy: %w", ctx.Err())
		}
	}
}

// saslService returns the name that Cyrus gives a service towards SASL, by which PAM files are named.
func saslService(protocol string) string {
	if protocol == "pop3" {
		return "pop"
	}
	return protocol
}
