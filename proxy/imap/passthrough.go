package imap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"time"

	"murder/internal/auth"
	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// PassThrough is a source of accounts for sites whose backends alone know the passwords: it logs in, as
// the user, at the backend of the user's INBOX, and out again. A user without an INBOX is asked about at
// some backend, always the same, so that an unknown name takes as long as a wrong password; and so a new
// user, for whom a mailbox is to be made, or an administrator can log in.
//
// It cannot tell an unknown user from a wrong password, and belongs at the end of a chain.
type PassThrough struct {
	Directory Directory
	Backends  interface {
		Backends
		Settings(mbox.Server) backend.Settings
	}
	Namespace mbox.Namespace
	Timeout   time.Duration // of the login at the backend; 0 means 10 s

	cache imapclient.Cache
}

// seed spreads users without an INBOX over the backends.
var seed = maphash.MakeSeed()

// Verify implements auth.Source.
func (p *PassThrough) Verify(ctx context.Context, user, password string, _ auth.Conn) (auth.Account, error) {
	server, err := p.server(ctx, user)
	if err != nil {
		return auth.Account{}, fmt.Errorf("finding the backend of %s: %w: %w", user, auth.ErrUnavailable, err)
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(p.Timeout, 10*time.Second))
	defer cancel()
	switch ok, err := p.login(ctx, server, user, password); {
	case err != nil:
		return auth.Account{}, fmt.Errorf("checking the password at %s for %s: %w: %w", server, user, auth.ErrUnavailable, err)
	case !ok:
		return auth.Account{}, auth.ErrRejected
	}
	return auth.Account{Name: user}, nil
}

// server is where a user's password is checked.
func (p *PassThrough) server(ctx context.Context, user string) (mbox.Server, error) {
	r := locate.Locator{Directory: p.Directory}.Find(ctx, p.Namespace.Inbox(mbox.UserID(user)))
	if r.Status != locate.NotFound {
		return r.Server(), r.Err
	}
	servers := p.Backends.Servers()
	if len(servers) == 0 {
		return "", errors.New("no backend is configured by name")
	}
	return servers[maphash.String(seed, user)%uint64(len(servers))], nil
}

// login reports whether a backend lets a user in. What is said of it is not about us: a refusal neither
// alarms the operator nor makes us pause.
func (p *PassThrough) login(ctx context.Context, server mbox.Server, user, password string) (bool, error) {
	k := keeperOf(ctx)
	if k != nil && k.err != nil {
		return false, k.err
	}
	dialer := imapclient.Dialer{Backends: p.Backends, Cache: &p.cache, Timeout: p.Timeout, OnSlow: k.late}
	login := imapclient.Password{User: user, Password: password, AllowPlaintext: p.Backends.Settings(server).AllowPlaintext, CheckOnly: k == nil}
	c, err := dialer.ConnectAs(ctx, server, login, k.introduction())
	switch {
	case errors.Is(err, imapclient.ErrRejected):
		return false, nil
	case err != nil:
		return false, err
	case k != nil:
		k.keep(&backendConn{Conn: c}, user)
	default:
		c.Logout()
	}
	return true, nil
}

// keeper takes the connection by which a user has been verified, for the session that asked: that the user logs in
// there once more, by our identity, is spared.
type keeper struct {
	hello string // to be said on it
	warm  *warmPool
	err   error // why there must be none
	so    *backendConn
	user  string
}

type keeperKey struct{}

// keeperOf returns the keeper that whoever asks has, nil if none.
func keeperOf(ctx context.Context) *keeper {
	k, _ := ctx.Value(keeperKey{}).(*keeper)
	return k
}

func (k *keeper) introduction() string {
	if k == nil {
		return ""
	}
	return k.hello
}

// late hears of a server that is late with its greeting.
func (k *keeper) late(server mbox.Server) {
	if k != nil {
		k.warm.shed(server)
	}
}

func (k *keeper) keep(so *backendConn, user string) {
	k.drop()
	k.so, k.user = so, user
}

// drop closes a connection that nobody has taken.
func (k *keeper) drop() {
	if k.so != nil {
		k.so.Net.Close()
		k.so = nil
	}
}

// verifying returns the context in which the client is to be verified, and what keeps the connection.
func (s *session) verifying() (context.Context, *keeper) {
	hello, err := s.introduction()
	k := &keeper{hello: hello, err: err, warm: s.srv.warm}
	return context.WithValue(s.ctx, keeperKey{}, k), k
}

// adopt makes the connection that has been kept one of the session's, if it is that of its user: the client may have
// logged in as one user to act for another.
func (s *session) adopt(k *keeper) {
	if k.so == nil || k.user != string(s.user) {
		return
	}
	so := k.so
	k.so = nil
	so.byUser = true
	c, err := s.take(so)
	if err != nil {
		s.log().Debug("cannot reuse the connection that checked the password", "backend", so.Server, "err", err)
		return
	}
	c.asked = true // and so may have ended when it is used
}

var _ auth.Source = (*PassThrough)(nil)
