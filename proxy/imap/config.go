package imap

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/auth"
	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/internal/placement"
	"murder/internal/recent"
)

// Directory is the mailbox map as the frontend asks for it. *cluster.Node satisfies it.
type Directory interface {
	// View returns the local committed copy without asking anybody.
	View() mbox.View
	// Barrier returns when everything committed before the call is in View; mbox.ErrUnavailable
	// when that cannot be known.
	Barrier(ctx context.Context) (uint64, error)
	// Changes blocks until something after an index is applied; mbox.ErrLagged means that a
	// fresh View must be taken.
	Changes(ctx context.Context, after uint64) ([]mbox.Change, uint64, error)
	// Write changes the map: here, only by conditional writes.
	Write(ctx context.Context, writes []mbox.Write) ([]mbox.Verdict, error)
	// Synced reports whether the local copy has ever been complete.
	Synced() bool
}

// Backends opens and secures connections to backends. *backend.Set satisfies it.
type Backends interface {
	Dial(ctx context.Context, server mbox.Server, svc backend.Service) (*backend.Conn, error)
	SASL(server mbox.Server, offered []string, authz string, secured bool) (string, sasl.Client, error)
	LoginFailed(server mbox.Server, svc backend.Service, err error)
	LoginEnded(server mbox.Server, svc backend.Service, err error)
	SpoolFailed(server mbox.Server, user mbox.UserID, reply string)
	Watch(ctx context.Context, server mbox.Server, svc backend.Service) (context.Context, func())
	Hung(server mbox.Server, svc backend.Service) bool
	State(server mbox.Server) []backend.State
	Suspect(server mbox.Server, svc backend.Service)
	SessionRefused(server mbox.Server, err error)
	Probing(ctx context.Context) context.Context
	Servers() []mbox.Server
	All() []mbox.Server
	Settings(server mbox.Server) backend.Settings
}

// Limits bound one session and the server. Zero means the default, given in brackets.
type Limits struct {
	Connections int           // sessions at a time [20000]
	PerAddress  int           // of them from one address; loopback is not counted [no limit]
	PerUser     int           // of them logged in as one user, administrators aside [no limit]
	PreAuth     time.Duration // from connect to login [60s]
	Idle        time.Duration // without a command [32m]
	Write       time.Duration // a client that does not read, except mailbox updates (see backpressure.go) [10m]
	Line        int           // octets of a command without its literals; before login at most maxFreshLine [1 MiB]
	Arguments   int           // octets of a command that is read whole, with literals [256 KiB]
	Append      int64         // octets of one message [unlimited by us: the backends decide]

	BackendLogin time.Duration // greeting to signed on [10s]
	BackendReply time.Duration // first octet of a short command's answer [30s]
	BackendStall time.Duration // silence during a long command [10m]
	BackendIdle  time.Duration // unused, not selected connections are closed [5m]
	HomeIdle     time.Duration // the same at the backend of the user's INBOX [three times BackendIdle]

	Barrier  time.Duration // waiting for the map [2s]
	MoveWait time.Duration // waiting for a mailbox that is being moved [5s]
	BadLines int           // wrong commands in a row before BYE [10]
}

// Config says how a Server works.
type Config struct {
	Hostname  string // in the greeting; "" means the host's name
	Version   string
	Directory Directory        // required
	Backends  Backends         // required
	Auth      *auth.Mechanisms // required
	Namespace mbox.Namespace
	TLS       *tls.Config // nil: neither STARTTLS nor TLS listeners
	// Proxies are load balancers: connections from there begin with a PROXY header.
	Proxies []netip.Prefix
	// ProxiesEndTLS believes a proxy whose header says that the client has used TLS.
	ProxiesEndTLS bool
	Limits        Limits
	Placement     placement.Config
	// Autocreate gives users without an INBOX one when they log in.
	Autocreate bool
	// Delegate is used on backends where our identity is not an administrator; nil for none.
	Delegate Delegate
	// UserNames clears reused user names; nil clears none.
	UserNames UserNames
	// Replication delays or refuses acknowledgements; nil never does.
	Replication Replication
	// Recent records the commands that were acknowledged without the replica; nil records nothing.
	Recent *recent.Log
	// Suspect, if set, is told of a record whose backend has denied the mailbox. It must not block.
	Suspect func(mbox.Entry)
	// Audit, if set, records an administrator's change. It must not block.
	Audit func(AdminChange)
	// Suppress lists capabilities that are never shown, exact tokens.
	// Cyrus: suppress_capabilities.
	Suppress []string
	// HideOrigin keeps the client's address and session id from the backends' logs.
	HideOrigin bool
	// WarmFor is how long the connection to a user's home backend is kept for his next session; 0: it is not.
	WarmFor time.Duration
	// ResumeFor is how long a session that has lost its backend tries to resume; 0: it is closed at once.
	ResumeFor time.Duration
	// LastFence, if set, returns a value that changes with each failover or restore of a backend, and whether that is fenced now.
	LastFence func(mbox.Server) (last int64, fenced bool)
	// ProbeInterval is the time between two looks at the capabilities of each backend; 0 means
	// 60 s, negative never.
	ProbeInterval time.Duration
	// ProbeOnce limits those looks to backends that are new or have failed.
	ProbeOnce bool
	// SpecialUse shows the special-use flags of a user's own mailboxes in every answer to LIST and LSUB, which asks his
	// home backend. Cyrus: specialusealways, which its frontends do not honour.
	SpecialUse bool
	Referrals  Referrals

	Logger  *slog.Logger          // nil discards
	Metrics prometheus.Registerer // nil for none
}

func (c *Config) check() error {
	switch {
	case c.Directory == nil:
		return errors.New("imap: no directory")
	case c.Backends == nil:
		return errors.New("imap: no backends")
	case c.Auth == nil:
		return errors.New("imap: no authentication")
	}
	if c.Hostname == "" {
		c.Hostname, _ = os.Hostname()
	}
	if c.Replication == nil {
		c.Replication = asynchronous{}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.ProbeInterval == 0 {
		c.ProbeInterval = time.Minute
	}
	c.Suppress = slices.Clone(c.Suppress)
	for i, name := range c.Suppress {
		c.Suppress[i] = strings.ToUpper(name)
	}
	if c.Placement.Policy == "" {
		c.Placement.Policy = placement.LeastMailboxes
	}
	if p := c.Placement.Policy; !slices.Contains(placement.Policies, p) {
		return fmt.Errorf("imap: unknown placement policy %q", p)
	}
	c.Limits.fill()
	return nil
}

func (l *Limits) fill() {
	or(&l.Connections, 20000)
	or(&l.PreAuth, time.Minute)
	or(&l.Idle, 32*time.Minute)
	or(&l.Write, 10*time.Minute)
	or(&l.Line, 1<<20) // Cyrus: each word may have 128 KiB (maxword), and a command may have several sets of UIDs
	or(&l.Arguments, 256<<10)
	or(&l.BackendLogin, 10*time.Second)
	or(&l.BackendReply, 30*time.Second)
	or(&l.BackendStall, 10*time.Minute)
	or(&l.BackendIdle, 5*time.Minute)
	or(&l.HomeIdle, 3*l.BackendIdle)
	or(&l.Barrier, 2*time.Second)
	or(&l.MoveWait, 5*time.Second)
	or(&l.BadLines, 10)
}

func or[T comparable](p *T, def T) {
	var zero T
	if *p == zero {
		*p = def
	}
}
