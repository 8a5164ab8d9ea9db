package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/emersion/go-sasl"
)

// Exchange is one attempt to authenticate. It implements sasl.Server, is used by one goroutine, and
// is dropped without ceremony when the client cancels.
type Exchange struct {
	m      *Mechanisms
	ctx    context.Context
	conn   Conn
	mech   string
	server sasl.Server
	user   string // as given, for the log
	as     string // whom the client wants to act for, for the log
	result Result
	secret *Secret // nil without Config.KeepSecrets
	rights uint64  // RightsVersion at the start
	begun  bool
	over   bool
}

var _ sasl.Server = (*Exchange)(nil)

// Start begins an exchange; ctx bounds all of it, also the pause. The name of the mechanism is
// matched without regard to case. Errors: ErrUnknownMechanism, ErrNeedsTLS, ErrTooManyFailures.
func (m *Mechanisms) Start(ctx context.Context, mech string, c Conn) (*Exchange, error) {
	mech = strings.ToUpper(mech)
	if err := m.usable(mech, c); err != nil {
		return nil, err
	}
	x := &Exchange{m: m, ctx: ctx, conn: c, mech: mech, rights: m.RightsVersion()}
	if m.cfg.KeepSecrets {
		x.secret = new(Secret)
	}
	switch mech {
	case Plain:
		x.server = sasl.NewPlainServer(x.password)
	case Login:
		x.server = &loginServer{verify: x.password}
	case External:
		x.server = sasl.NewExternalServer(x.certificate)
	default:
		if further, ok := m.cfg.Further[mech]; ok {
			x.server = further.Start(ctx, c, x.proven)
			break
		}
		server, err := newScramServer(x)
		if err != nil {
			return nil, fmt.Errorf("starting %s: %w", mech, err)
		}
		x.server = server
	}
	return x, nil
}

// Next takes a decoded response and returns the next challenge. The first call gets the initial
// response, or nil if there was none; an empty initial response is empty and not nil. It blocks
// while a source is asked and for the pause before a refusal. After done or an error the exchange
// is over; errors wrap ErrRejected, ErrUnavailable, ErrNotAuthorized or ErrMalformed, or are ctx's.
//
// A mechanism with a final server message (SCRAM) sends it as one more challenge, to which the
// client answers with an empty response; done never comes with a challenge.
func (x *Exchange) Next(response []byte) (challenge []byte, done bool, err error) {
	if x.over {
		return nil, false, fmt.Errorf("%w: the exchange is over", ErrMalformed)
	}
	if x.begun && response == nil {
		response = []byte{} // go-sasl takes nil for "no initial response" at any time
	}
	x.begun = true
	began := time.Now()
	challenge, done, err = x.step(response)
	if err == nil && !done {
		return challenge, false, nil
	}
	if err == nil {
		err = x.recheck()
	}
	x.over = true
	x.result.Mech, x.result.Secret = x.mech, x.secret
	if err == nil {
		x.m.auditLogin(x.conn, x.result.Account)
	}
	return nil, err == nil, x.m.settle(x.ctx, began, x.conn, attempt{x.mech, x.user, x.as}, err)
}

// Refuser is a mechanism's server that tells a client of its refusal before the exchange ends.
type Refuser interface {
	// Refused returns the refusal that the client has been told of, nil if there is none.
	Refused() error
}

// Stop ends an exchange whose client says something that is no response: it cancels, breaks the encoding or hangs up.
// If it has been told of a refusal before, that is what it means, and Stop returns it after the pause; otherwise nil.
func (x *Exchange) Stop() error {
	refuser, ok := x.server.(Refuser)
	if !ok || x.over || refuser.Refused() == nil {
		return nil
	}
	_, _, err := x.Next([]byte{})
	return err
}

func (x *Exchange) step(response []byte) (challenge []byte, done bool, err error) {
	if len(response) > MaxResponse {
		return nil, false, fmt.Errorf("%w: %d bytes", ErrMalformed, len(response))
	}
	defer x.m.guard(&err)
	challenge, done, err = x.server.Next(response)
	if err != nil && !ours(err) && x.ctx.Err() == nil {
		err = fmt.Errorf("%w: %w", ErrMalformed, err) // the mechanism's own complaint
	}
	return challenge, done, err
}

func ours(err error) bool {
	return errors.Is(err, ErrRejected) || errors.Is(err, ErrUnavailable) || errors.Is(err, ErrNotAuthorized) || errors.Is(err, ErrMalformed) ||
		errors.Is(err, ErrTooManyFailures)
}

// User returns the name that the client has given, for the log.
func (x *Exchange) User() string { return x.user[:min(len(x.user), maxUser)] }

// Result is valid once Next has returned done.
func (x *Exchange) Result() Result { return x.result }

// password ends PLAIN and LOGIN.
func (x *Exchange) password(authz, user, password string) error {
	target, user := x.m.master(user)
	user = x.conn.user(user)
	x.user, x.as = user, cmp.Or(authz, target)
	if x.m.blocked(x.conn, user) {
		return ErrTooManyFailures
	}
	account, err := x.m.verify(x.ctx, user, password, x.conn)
	if err != nil {
		return sourceErr(err)
	}
	if x.secret != nil {
		x.secret.Password = password
	}
	x.result, err = x.m.authorize(x.ctx, account, cmp.Or(authz, target), x.conn)
	return sourceErr(err)
}

// certificate ends EXTERNAL.
func (x *Exchange) certificate(authz string) error {
	name, err := x.m.cfg.External(x.conn.TLS)
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrRejected, err)
	}
	return x.proven(authz, Proof{Name: name}, err)
}

// Mechanism is a further way to log in, in a package of its own.
type Mechanism struct {
	// Usable reports whether it may be offered on a connection.
	Usable func(Conn) bool
	// Start begins an exchange, whose server calls proven at its end and returns the error of that. ctx ends with
	// the exchange.
	Start func(ctx context.Context, c Conn, proven Proven) sasl.Server
}

// Proven ends an exchange: authz is whom the client wants to act as, "" for himself. err says why there is no
// proof: it wraps ErrRejected or ErrUnavailable, and a *SourceError names the source in the log.
type Proven func(authz string, p Proof, err error) error

// proven implements Proven.
func (x *Exchange) proven(authz string, p Proof, err error) error {
	x.user, x.as = cmp.Or(p.Name, authz), authz
	if errors.Is(err, ErrRejected) {
		return &repeated{err} // nobody guesses these, but programs send old ones again and again
	} else if err != nil {
		return sourceErr(err)
	}
	if x.m.blocked(x.conn, p.Name) {
		return ErrTooManyFailures
	}
	account, err := x.m.holder(x.ctx, p, x.conn)
	if err != nil {
		return sourceErr(err)
	}
	x.result, err = x.m.authorize(x.ctx, account, authz, x.conn, p.Others...)
	if err == nil && p.Subject != "" && x.m.cfg.Bindings != nil {
		err = x.m.cfg.Bindings.Bind(x.ctx, account.Name, p.Subject)
	}
	return sourceErr(err)
}

// sourceErr marks an error that a source made up itself as temporary, lest it be taken for the client's.
func sourceErr(err error) error {
	if err == nil || ours(err) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// loginServer is the LOGIN mechanism: two questions, two answers. Some clients answer the first with
// the initial response.
type loginServer struct {
	verify func(authz, user, password string) error
	user   string
	asked  int
}

func (l *loginServer) Next(response []byte) (challenge []byte, done bool, err error) {
	if l.asked == 0 {
		l.asked++
		if response == nil {
			return []byte("Username:"), false, nil
		}
	}
	if l.asked == 1 {
		l.asked++
		l.user = string(response)
		return []byte("Password:"), false, nil
	}
	return nil, true, l.verify("", l.user, string(response))
}
