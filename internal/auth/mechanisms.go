package auth

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/auth/pwhash"
	"murder/internal/limit"
	"murder/internal/obs"
	"murder/internal/recent"
)

// Names of mechanisms.
const (
	Plain           = sasl.Plain
	Login           = sasl.Login
	External        = sasl.External
	GSSAPI          = "GSSAPI"
	OAuthBearer     = sasl.OAuthBearer
	XOAuth2         = "XOAUTH2"
	ScramSHA1       = pwhash.ScramSHA1
	ScramSHA1Plus   = "SCRAM-SHA-1-PLUS"
	ScramSHA256     = pwhash.ScramSHA256
	ScramSHA256Plus = "SCRAM-SHA-256-PLUS"
)

// preference is the order in which mechanisms are offered.
var preference = []string{GSSAPI, ScramSHA256Plus, ScramSHA1Plus, ScramSHA256, ScramSHA1, External, OAuthBearer, XOAuth2, Plain, Login}

const (
	defaultPause   = 3 * time.Second
	defaultTimeout = 30 * time.Second
	slowed         = 3 // times the pause for an address from which many names have failed

	maxUser = 512
)

// Config says what Mechanisms offers and to whom.
type Config struct {
	Source Source // required

	// Mechs are the mechanisms that may be offered, in any order; nil means all but the -PLUS
	// variants, because Cyrus's own client library stumbles over these. What is usable on one
	// connection also depends on TLS and on the source.
	Mechs []string
	// AllowPlaintext offers PLAIN and LOGIN in clear to any peer, not only on loopback.
	AllowPlaintext bool
	// KeepSecrets sets Result.Secret.
	KeepSecrets bool
	// Rights apply until SetRights.
	Rights Rights
	// SharedNames says that accounts with the same name in several sources are one person.
	SharedNames bool
	// Groups adds the groups of a file to those that the source knows; nil adds none.
	Groups *GroupFile
	// Canonical rewrites a name before any source sees it (case folding, default domain), and the name that
	// a source returns; nil leaves names alone. An error refuses the login.
	Canonical func(string) (string, error)
	// External maps a verified client certificate to a name; nil takes the first e-mail address of
	// the certificate, otherwise its common name.
	External func(*tls.ConnectionState) (string, error)

	// Separator stands between a user and the administrator who logs in for him with his own password; "" for none.
	Separator string

	// HasMailbox reports whether a user has a mailbox. An administrator may then act for him while the source that may
	// know him gives no answer; nil for never. See also Proof.AcceptUnknown.
	HasMailbox func(user string) bool

	// Locked reports whether an administrator has locked a user, by canonical name; nil for never. See CheckLock.
	Locked func(user string) bool

	// Bindings may be nil.
	Bindings Bindings

	// Suspended returns why the node accepts no logins at all, or nil. It may be nil itself.
	Suspended func() error

	// Pause is the time from a login attempt to its refusal; 0 means 3 s, negative none.
	Pause time.Duration
	// Timeout bounds the time until the source has answered, in whose queue there may be many; 0 means 30 s.
	// A source that may hang has limits of its own: see Remember.
	Timeout time.Duration
	// Failures makes a name wait at an address where it has failed too often; nil for no such limit. The others
	// behind that address do not wait. The same wrong password every now and then counts once: it is a telephone
	// that nobody has told.
	Failures *limit.Failures
	// Webmail are the servers that log in for many users, and are trusted to say where each of them is.
	Webmail []netip.Prefix

	// Further are mechanisms beside those of this package, by name: tokens and tickets.
	Further map[string]Mechanism

	Audit   func(Access)          // must not block; nil for none
	Recent  *recent.Log           // records logins; nil for none
	Logger  *slog.Logger          // nil discards
	Metrics prometheus.Registerer // nil for none
}

// Mechanisms verifies clients. It is safe for concurrent use.
type Mechanisms struct {
	cfg    Config
	logins *prometheus.CounterVec
	salts  []byte // key of the salts shown for unknown users
	wrong  repeats
	rights atomic.Pointer[Rights]

	rightsVersion atomic.Uint64
	privileged    privileged
}

// NewMechanisms returns the mechanisms of cfg. It panics without a source.
func NewMechanisms(cfg Config) *Mechanisms {
	if cfg.Source == nil {
		panic("auth: no source")
	}
	if cfg.Mechs == nil {
		cfg.Mechs = []string{GSSAPI, ScramSHA256, ScramSHA1, External, OAuthBearer, XOAuth2, Plain, Login}
	}
	if cfg.Canonical == nil {
		cfg.Canonical = func(name string) (string, error) { return name, nil }
	}
	if cfg.External == nil {
		cfg.External = CertificateName("email", "cn")
	}
	if cfg.HasMailbox == nil {
		cfg.HasMailbox = func(string) bool { return false }
	}
	if cfg.Pause == 0 {
		cfg.Pause = defaultPause
	}
	if cfg.Timeout == 0 {
		cfg.Timeout = defaultTimeout
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	m := &Mechanisms{
		cfg:   cfg,
		salts: randomBytes(32),
		wrong: repeats{key: randomBytes(32), seen: make(map[mac]time.Time)},
		logins: obs.Register(cfg.Metrics, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "murder_logins_total",
			Help: "Attempts to log in, by protocol, mechanism and result (ok, rejected, unavailable, malformed, limited, gone).",
		}, []string{"protocol", "mechanism", "result"})),
	}
	m.rights.Store(&cfg.Rights)
	return m
}

// Names returns the mechanisms usable on c now, the preferred first. Ask again after STARTTLS.
func (m *Mechanisms) Names(c Conn) []string {
	var names []string
	for _, mech := range preference {
		if m.usable(mech, c) == nil {
			names = append(names, mech)
		}
	}
	return names
}

// PlaintextAllowed reports whether Password would look at credentials sent over c.
func (m *Mechanisms) PlaintextAllowed(c Conn) bool {
	return m.cfg.AllowPlaintext || c.Private()
}

func (m *Mechanisms) usable(mech string, c Conn) error {
	if !slices.Contains(preference, mech) || !slices.Contains(m.cfg.Mechs, mech) {
		return ErrUnknownMechanism
	}
	switch mech {
	case GSSAPI, OAuthBearer, XOAuth2:
		if further, ok := m.cfg.Further[mech]; !ok {
			return ErrUnknownMechanism
		} else if !further.Usable(c) {
			return ErrNeedsTLS
		}
	case Plain, Login:
		if !m.PlaintextAllowed(c) {
			return ErrNeedsTLS
		}
	case External:
		if c.TLS == nil || len(c.TLS.VerifiedChains) == 0 {
			return ErrUnknownMechanism
		}
	default:
		base, plus := strings.CutSuffix(mech, plusSuffix)
		keys, ok := m.cfg.Source.(KeySource)
		if !ok || !slices.Contains(keys.KeyMechs(), base) || plus && !bindable(c) {
			return ErrUnknownMechanism
		}
	}
	return nil
}

// Password verifies a name and password given without SASL: IMAP LOGIN, POP3 USER and PASS. On
// refusal it returns ErrRejected after the pause, or ErrUnavailable, ErrTooManyFailures, ErrNeedsTLS.
// When ctx ends first, its error is returned.
func (m *Mechanisms) Password(ctx context.Context, user, password string, c Conn) (Account, error) {
	if !m.PlaintextAllowed(c) {
		return Account{}, ErrNeedsTLS
	}
	target, name := m.master(user)
	name = c.user(name)
	if m.blocked(c, name) {
		m.record(c, attempt{"password", name, target}, ErrTooManyFailures)
		m.count(c, "password", ErrTooManyFailures)
		return Account{}, ErrTooManyFailures
	}
	began := time.Now()
	account, err := m.verify(ctx, name, password, c)
	if err == nil {
		var result Result
		result, err = m.authorize(ctx, account, target, c)
		account, err = result.Account, sourceErr(err)
	}
	account.Mech = "password"
	if err == nil {
		m.auditLogin(c, account)
	}
	return account, m.settle(ctx, began, c, attempt{"password", name, target}, err)
}

// master splits the name of somebody who logs in with his own password to act for another user: "USER*ADMIN".
//
// Dovecot: auth_master_user_separator.
func (m *Mechanisms) master(user string) (target, name string) {
	if i := strings.LastIndex(user, m.cfg.Separator); m.cfg.Separator != "" && i > 0 {
		return user[:i], user[i+len(m.cfg.Separator):]
	}
	return "", user
}

// blocked reports whether a name has failed too often at an address.
func (m *Mechanisms) blocked(c Conn, user string) bool {
	return m.cfg.Failures.Blocked(m.limited(c), m.counted(user))
}

// counted is the name by which failures are counted.
func (m *Mechanisms) counted(user string) string {
	if name, err := m.canonical(user); err == nil {
		return name
	}
	return "?" // whatever is no name
}

// verify asks the source, and flags the account.
func (m *Mechanisms) verify(ctx context.Context, user, password string, c Conn) (account Account, err error) {
	if password == "" || len(password) > pwhash.MaxPassword || strings.Contains(password, "\x00") {
		return Account{}, ErrRejected
	}
	err = m.ask(ctx, user, func(ctx context.Context, name string) error {
		account, err = m.cfg.Source.Verify(ctx, name, password, c)
		if err == nil {
			account, err = m.resolve(ctx, account, user, c)
		} else if errors.Is(err, ErrUnknownUser) {
			pwhash.Dummy(ctx, password)
		}
		return err
	})
	switch {
	case errors.Is(err, ErrRejected) && m.wrong.again(m.Client(c).Addr(), m.counted(user), password):
		return Account{}, &repeated{err}
	case err != nil:
		return Account{}, err
	}
	return account, nil
}

// ask puts one question about a name to the source, within the limit of time. A panic in the source is a
// temporary failure.
func (m *Mechanisms) ask(ctx context.Context, user string, question func(ctx context.Context, name string) error) (err error) {
	name, err := m.canonical(user)
	if err != nil {
		return err
	}
	outer := ctx
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	defer m.guard(&err)
	err = question(ctx, name)
	if err != nil && ctx.Err() != nil && !errors.Is(err, ErrRejected) {
		return cmp.Or(outer.Err(), fmt.Errorf("querying the source: %w: %w", ErrUnavailable, err))
	}
	return err
}

// canonical says who a name typed means. Its error wraps ErrRejected, and says what is wrong with the name.
func (m *Mechanisms) canonical(user string) (string, error) {
	bad := func(why any) (string, error) {
		return "", fmt.Errorf("%w: %.40q is not a valid user name: %v", ErrRejected, user, why)
	}
	if user == "" || len(user) > maxUser {
		return bad(fmt.Sprintf("it has %d bytes", len(user)))
	}
	for i := range len(user) {
		if user[i] < 0x20 || user[i] == 0x7f {
			return bad("it has control characters")
		}
	}
	name, err := m.cfg.Canonical(user)
	if err == nil && name == "" {
		err = errors.New("it is empty after normalization")
	}
	if err != nil {
		return bad(err)
	}
	return name, nil
}

// attempt is what the log says of a login beside the connection.
type attempt struct {
	mech string
	user string // as given
	as   string // whom he wants to act for, "" for himself
}

// settle turns the outcome of an attempt into what a protocol may know, serves the pause, and keeps
// the books. The pause runs from the beginning of the attempt, so that the time a source took to find
// out does not show.
func (m *Mechanisms) settle(ctx context.Context, began time.Time, c Conn, a attempt, err error) error {
	m.record(c, a, err)
	why := slog.String("why", reason(err)) // for the operator alone
	if errors.Is(err, ErrUnknownUser) {
		err = ErrRejected
	}
	switch {
	case err == nil:
	case errors.Is(err, ErrRejected), errors.Is(err, ErrNotAuthorized):
		m.note(ctx, slog.LevelInfo, "login refused", c, a, err, why)
		if wait := m.failed(c, a.user, err) - time.Since(began); wait > 0 {
			timer := time.NewTimer(wait)
			defer timer.Stop()
			select {
			case <-timer.C:
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
	case errors.Is(err, ErrTooManyFailures):
	case errors.Is(err, ErrMalformed):
		m.note(ctx, slog.LevelInfo, "login malformed", c, a, err)
	case ctx.Err() != nil:
		err = ctx.Err()
	default:
		if !errors.Is(err, ErrUnavailable) {
			err = fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		m.note(ctx, slog.LevelWarn, "login not possible", c, a, err)
	}
	m.count(c, a.mech, err)
	return err
}

// reason says in a few words why a login is refused.
func reason(err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, ErrUnknownUser):
		return "unknown user"
	case wrongPassword(err):
		return "wrong password"
	}
	return strings.TrimPrefix(err.Error(), ErrRejected.Error()+": ")
}

// wrongPassword reports whether err is a refusal for which the source has given no other reason.
func wrongPassword(err error) bool { return err.Error() == ErrRejected.Error() }

// failed counts a refusal, and returns the time from the attempt to its answer. Who tries many names waits
// longer for each refusal, but a right password never waits.
func (m *Mechanisms) failed(c Conn, user string, err error) time.Duration {
	if addr := m.limited(c); !errors.As(err, new(*repeated)) {
		m.cfg.Failures.Add(addr, m.counted(user))
		m.cfg.Failures.Add(addr, "")
	}
	if m.cfg.Failures.Blocked(m.limited(c), "") {
		return slowed * m.cfg.Pause
	}
	return m.cfg.Pause
}

func (m *Mechanisms) note(ctx context.Context, level slog.Level, msg string, c Conn, a attempt, err error, more ...slog.Attr) {
	if a.as != "" && a.as != a.user {
		more = append(more, slog.String("as", a.as[:min(len(a.as), maxUser)]))
	}
	client := m.Client(c)
	if client != c.Peer {
		more = append(more, slog.String("via", c.Peer.String()))
	}
	source := ""
	if from := (*SourceError)(nil); errors.As(err, &from) {
		source = from.Source
	}
	m.cfg.Logger.LogAttrs(ctx, level, msg, append([]slog.Attr{slog.String("protocol", c.Protocol), slog.String("mech", a.mech),
		slog.String("user", a.user[:min(len(a.user), maxUser)]), slog.String("source", source), slog.String("peer", client.String()), slog.String("conn", c.SessionID), slog.Any("err", err)}, more...)...)
}

func (m *Mechanisms) count(c Conn, mech string, err error) {
	result := "gone"
	switch {
	case err == nil:
		result = "ok"
	case errors.Is(err, ErrRejected), errors.Is(err, ErrNotAuthorized):
		result = "rejected"
	case errors.Is(err, ErrMalformed):
		result = "malformed"
	case errors.Is(err, ErrTooManyFailures):
		result = "limited"
	case errors.Is(err, ErrUnavailable):
		result = "unavailable"
	}
	m.logins.WithLabelValues(c.Protocol, mech, result).Inc()
}

// guard turns a panic into a temporary failure. It must be deferred directly.
func (m *Mechanisms) guard(err *error) {
	if p := recover(); p != nil {
		m.cfg.Logger.Error("panic while authenticating", "panic", p, "stack", string(debug.Stack()))
		*err = fmt.Errorf("%w: panic", ErrUnavailable)
	}
}
