// Package migrate speaks to the MUPDATE master that a site had before, a Cyrus server that goes on working while its
// map is taken over: it follows its stream, passes backends' writes on to it, and keeps it current afterwards.
//
// What it knows of that master, all seen at Cyrus 3.6.1:
//   - It tells its streams of changes every five seconds, and at once when asked. It is asked ten times a second.
//   - Each new stream, and each LIST, makes all its writers wait until the whole map is written. So there is one stream,
//     and who has it begin anew must not do so too often.
//   - A DELETE of a name that it does not have, and a DEACTIVATE of one that is absent or reserved, end its process. So
//     FIND comes first, always.
//   - The last writer wins. So writes of one name take one connection, and a connection whose answer is late is neither
//     given up nor used for anything else: what it carries could still come true after a later write.
//
// Nothing here decides about mailboxes, and nothing is kept: who calls knows which writes the master still lacks.
package migrate

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/emersion/go-sasl"

	"murder/internal/auth"
	"murder/internal/mbox"
	"murder/mupdate"
)

// Config says where the master is, and how we sign on: as one of its admins, like its backends.
type Config struct {
	Address        string // HOST or HOST:PORT
	User, Password string
	// Reread, if set, returns the current password for each login. If it fails, Password is used.
	Reread         func() (string, error)
	Mechs          []string // in order of preference; empty for SCRAM, then PLAIN where it is allowed
	AllowPlaintext bool     // PLAIN in clear, also beyond this host
	TLS            *tls.Config
	TLSMode        mupdate.TLSMode

	Logger *slog.Logger // nil discards
}

// Connections for writes. Cyrus: mupdate_connections_max, 128 by default, and each change of a backend takes one.
const lanes = 8

// bounds of what is asked. Backends wait for a write without a limit of their own (Cyrus: mupdate-client.c has none after
// login).
type bounds struct {
	pass   time.Duration // for the answer to a backend's write,
	look   time.Duration // and then for a look at what became of it
	bring  time.Duration
	ask    time.Duration
	silent time.Duration // then it is asked on another connection whether it answers at all
}

const (
	connectTime = 3 * time.Second
	dumpTime    = time.Minute // of silence: a dump for somebody else may take that long
	// travelTime is how long the network may keep a write. One that came when a cut has healed would undo what the next leader
	// has written meanwhile.
	travelTime = time.Second
)

// Master is the connection to the master of before. It is safe for concurrent use.
type Master struct {
	cfg    Config
	log    *slog.Logger
	ctx    context.Context
	end    context.CancelFunc
	tasks  sync.WaitGroup
	seed   maphash.Seed
	writes [lanes]*lane
	asks   *lane
	limit  bounds

	mu                   sync.Mutex
	name, software, mech string
	stream               *mupdate.Client

	look     sync.Mutex // one at a time
	answered time.Time  // when a look has found it alive
}

// New prepares the connections; nothing is sent before it is needed.
func New(cfg Config) *Master {
	m := &Master{
		cfg: cfg, log: cfg.Logger, seed: maphash.MakeSeed(), asks: newLane(),
		limit: bounds{pass: 4500 * time.Millisecond, look: 700 * time.Millisecond, bring: time.Second, ask: 5 * time.Second, silent: 5 * time.Second},
	}
	if m.log == nil {
		m.log = slog.New(slog.DiscardHandler)
	}
	for i := range m.writes {
		m.writes[i] = newLane()
	}
	m.ctx, m.end = context.WithCancel(context.Background())
	return m
}

// Close drops all connections and waits for what uses them.
func (m *Master) Close() {
	m.end()
	m.tasks.Wait()
	for _, l := range append(m.writes[:], m.asks) {
		l.drop()
	}
}

// About says where the master is, what it calls itself (Cyrus IMAP 3.6.1), and by which mechanism we signed on. What is
// not known yet is empty.
func (m *Master) About() (address, software, mechanism string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.address(), m.software, m.mech
}

func (m *Master) address() string {
	if _, _, err := net.SplitHostPort(m.cfg.Address); err == nil {
		return m.cfg.Address
	}
	return net.JoinHostPort(strings.Trim(m.cfg.Address, "[]"), mupdate.DefaultPort)
}

// errRefused means that the master, or whatever is in its place, will not serve us until somebody changes something.
var errRefused = errors.New("refused")

// dial signs on, and makes sure that it is the master of before. Every way in which it is not has a sentence of its own.
func (m *Master) dial(ctx context.Context, timeout time.Duration) (*mupdate.Client, error) {
	at := m.address()
	c, err := mupdate.Dial(ctx, mupdate.ClientConfig{
		Addresses: []string{at}, TLSMode: m.cfg.TLSMode, TLS: m.cfg.TLS, SASL: m.signOn, DialTimeout: connectTime, Timeout: timeout,
	})
	var refusal *mupdate.ResponseError
	var dns *net.DNSError
	switch {
	case err == nil:
	case errors.As(err, &dns) && dns.IsNotFound:
		return nil, m.refused("migration.master: unknown host %s", dns.Name)
	case errors.Is(err, mupdate.ErrNotMUPDATE):
		return nil, m.refused("%s is not a MUPDATE server: check the port; MUPDATE normally uses %s", at, mupdate.DefaultPort)
	case errors.Is(err, mupdate.ErrNoMechanism):
		return nil, m.refused("%s offers no SASL mechanism that migration.mechs and migration.allow_plaintext allow: %w", at, last(err))
	case errors.As(err, &refusal) && refusal.Status == "NO":
		return nil, m.refused("%s refuses the login of %s: migration.authname must be one of its admins, with the password in migration.password_file", at, m.cfg.User)
	case errors.Is(err, syscall.ECONNREFUSED):
		return nil, m.refused("%s refuses connections: nothing is listening there", at)
	default:
		return nil, fmt.Errorf("%s does not respond: %w", at, last(err))
	}
	if err := m.recognise(c); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (m *Master) refused(format string, args ...any) error {
	return &trouble{fmt.Errorf(format, args...), errRefused}
}

// last is what went wrong at the last address: all before it are joined by lines.
func last(err error) error {
	for {
		many, ok := err.(interface{ Unwrap() []error })
		if !ok || len(many.Unwrap()) == 0 {
			return err
		}
		err = many.Unwrap()[len(many.Unwrap())-1]
	}
}

// recognise looks at the greeting: host, implementation, version, and who is the master (RFC 3656 section 3.8).
func (m *Master) recognise(c *mupdate.Client) error {
	g, at := c.Greeting(), m.address()
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !strings.HasPrefix(g.Implementation, "Cyrus"):
		return m.refused("%s identifies itself as %q, not as Cyrus: if that is this cluster, the DNS name has already been switched. migration.master must be the address of the old master itself", at, g.Implementation)
	case g.Role != "(master)": // Cyrus: mupdate.c, dobanner
		return m.refused("%s is not a master but follows %s: set migration.master to that server", at, strings.TrimPrefix(g.Role, "mupdate://"))
	case m.name != "" && m.name != g.Server:
		return m.refused("%s is the master of another Murder: it identifies itself as %s, but was %s before", at, g.Server, m.name)
	}
	m.name, m.software, m.mech = g.Server, strings.TrimSpace(g.Implementation+" "+g.Version), c.Mechanism()
	return nil
}

// signOn chooses as a Cyrus backend does, which takes the strongest that is offered (Cyrus: backend.c).
func (m *Master) signOn(offered []string, secured bool) (sasl.Client, error) {
	mechs, password := m.cfg.Mechs, m.cfg.Password
	if m.cfg.Reread != nil {
		if current, err := m.cfg.Reread(); err == nil {
			password = current
		}
	}
	if len(mechs) == 0 {
		mechs = []string{auth.ScramSHA256, auth.ScramSHA1, auth.Plain}
	}
	for _, mech := range mechs {
		if !slices.ContainsFunc(offered, func(o string) bool { return strings.EqualFold(o, mech) }) {
			continue
		}
		if !strings.EqualFold(mech, auth.Plain) {
			return auth.NewScramClient(strings.ToUpper(mech), m.cfg.User, password, "")
		}
		if secured || m.cfg.AllowPlaintext {
			return sasl.NewPlainClient("", m.cfg.User, password), nil
		}
	}
	return nil, fmt.Errorf("%w among %q", mupdate.ErrNoMechanism, offered)
}

// answers asks on a new connection whether the master answers anybody: a name is looked up, for which it needs the lock
// that a dump holds. Who waited for another to ask shares the answer.
func (m *Master) answers() bool {
	begun := time.Now()
	m.look.Lock()
	defer m.look.Unlock()
	if m.answered.After(begun) {
		return true
	}
	ctx, cancel := context.WithTimeout(m.ctx, m.limit.ask)
	defer cancel()
	c, err := m.dial(ctx, m.limit.ask)
	if err != nil {
		return false
	}
	defer c.Close()
	if _, _, err := c.Find(ctx, "user"); err != nil {
		return false
	}
	m.answered = time.Now()
	return true
}

// guard resets a connection that stays silent while the master answers others; the function that it returns ends that.
func (m *Master) guard(c *mupdate.Client) (stop func()) {
	done := make(chan struct{})
	m.tasks.Go(func() {
		for wait := m.limit.silent; ; wait = m.limit.silent / 5 {
			select {
			case <-done:
				return
			case <-m.ctx.Done():
				return
			case <-time.After(wait):
			}
			if m.answers() {
				select {
				case <-done:
				case <-time.After(m.limit.silent / 5):
					m.log.Warn("the old MUPDATE master responds, but not on this connection; closing the connection", "master", m.address())
					c.Reset()
				}
				return
			}
		}
	})
	return func() { close(done) }
}

// trouble is an error with what it means for the caller.
type trouble struct {
	error
	means error
}

func (t *trouble) Unwrap() []error { return []error{t.error, t.means} }

func unavailable(err error) error { return &trouble{err, mbox.ErrUnavailable} }
func unknown(err error) error     { return &trouble{err, mbox.ErrUnknownOutcome} }
