package admin

import (
	"context"
	"net/http"
	"time"
)

// Session is one client of a mail frontend.
type Session struct {
	Node     string    `json:"node"`
	ID       string    `json:"id"`
	Protocol string    `json:"protocol"`        // imap, pop3, sieve
	User     string    `json:"user,omitempty"`  // empty before login
	By       string    `json:"by,omitempty"`    // who logged in, if they act for User
	Admin    bool      `json:"admin,omitempty"` // User was an administrator at the login
	Peer     string    `json:"peer"`
	TLS      bool      `json:"tls"`
	Since    time.Time `json:"since"`
	Active   time.Time `json:"active"`             // last command, or last octet
	Command  string    `json:"command,omitempty"`  // under way
	Mailbox  string    `json:"mailbox,omitempty"`  // selected
	Detached bool      `json:"detached,omitempty"` // from the backend of that mailbox, until it resumes
	Backends []string  `json:"backends,omitempty"` // connected to
	In       int64     `json:"in,omitempty"`       // octets from the client
	Out      int64     `json:"out,omitempty"`

	// Credential is set only on the session's own node.
	Credential interface{ Revoked() bool } `json:"-"`
}

// SessionList is the sessions of all nodes that could be asked.
type SessionList struct {
	Sessions []Session         `json:"sessions"`
	Missing  map[string]string `json:"missing,omitempty"` // why a node gave no answer
	// Only is the node whose sessions these are, if others could not be asked at all.
	Only string `json:"only,omitempty"`
	// Truncated are the nodes that listed their limit of 10,000 sessions, and may have more.
	Truncated []string `json:"truncated,omitempty"`
}

// KickAnswer names the node that ended the session.
type KickAnswer struct {
	Node string `json:"node"`
}

// Backend is a server of the map, and how it is reached.
type Backend struct {
	Server    string          `json:"server"`
	State     string          `json:"state,omitempty"`   // up, degraded, down, refused, unusable, misconfigured, fenced, unknown
	Verdict   string          `json:"verdict,omitempty"` // of the service whose trouble users notice most
	Users     int             `json:"users"`             // whose inbox is there
	Mailboxes int             `json:"mailboxes"`
	Reserved  int             `json:"reserved"`
	Services  []BackendStatus `json:"services,omitempty"` // those used by frontends since they started
	Capacity  Capacity        `json:"capacity,omitzero"`

	Registered  bool             `json:"registered,omitempty"` // it has a record in the registry
	Pending     string           `json:"pending,omitempty"`    // why a new backend gets no new users yet
	Zone        string           `json:"zone,omitempty"`
	ReplicaOf   string           `json:"replica_of,omitempty"`
	Fenced      bool             `json:"fenced,omitempty"` // by a failover
	FormerNames []string         `json:"former_names,omitempty"`
	Settings    []BackendSetting `json:"settings,omitempty"`

	// Unknown means that neither the registry nor the file of a coordinator or of the queried node names it.
	Unknown bool `json:"unknown,omitempty"`
	// Inherited is set instead if it stays in use from before an upgrade, a migration or a restore.
	Inherited bool `json:"inherited,omitempty"`
}

// BackendStatus is one service of a server as one frontend sees it.
type BackendStatus struct {
	Node        string    `json:"node"`
	Server      string    `json:"server"`
	Service     string    `json:"service"`           // imap, lmtp, pop3, sieve
	State       string    `json:"state"`             // up, down, refused, unusable, misconfigured, absent (it does not seem to have this service)
	Verdict     string    `json:"verdict,omitempty"` // up, slow, failing, down, misconfigured; none if absent or fenced
	Since       time.Time `json:"since,omitzero"`    // when the frontend first saw this state
	Connections int       `json:"connections"`
	Port        int       `json:"port,omitempty"`
	Failures    int       `json:"failures,omitempty"` // to connect, in a row
	RetryAt     time.Time `json:"retry_at,omitzero"`
	LastError   string    `json:"last_error,omitempty"`
	LastAt      time.Time `json:"last_at,omitzero"` // of LastError
	Hint        string    `json:"hint,omitempty"`   // what to change, if unusable or misconfigured
	Disk        Disk      `json:"disk,omitzero"`    // with imap, once a ping has read it
	Spool       string    `json:"spool,omitempty"`  // if that is what fails: closed, full or partial

	CertExpires time.Time `json:"certificate_expires,omitzero"`  // of its chain, unless the dates are not verified
	CertWarning string    `json:"certificate_warning,omitempty"` // from 14 days before that
}

// Disk is the space on all partitions of a backend.
type Disk struct {
	FreeBytes  uint64    `json:"free_bytes"`
	TotalBytes uint64    `json:"total_bytes"`
	At         time.Time `json:"at"`
}

// UsedPercent is 0 if the space is unknown.
func (d Disk) UsedPercent() int {
	if d.FreeBytes >= d.TotalBytes {
		return 0
	}
	return int(100 * float64(d.TotalBytes-d.FreeBytes) / float64(d.TotalBytes))
}

// Disk returns the latest reading of any frontend, or the zero value.
func (b Backend) Disk() (latest Disk) {
	for _, s := range b.Services {
		if s.Disk.At.After(latest.At) {
			latest = s.Disk
		}
	}
	return latest
}

// BackendList is every server that the map or a frontend knows.
type BackendList struct {
	Backends []Backend         `json:"backends"`
	Missing  map[string]string `json:"missing,omitempty"` // why a node gave no answer
	Only     string            `json:"only,omitempty"`    // as in SessionList
}

// Process is what only the running program knows, beside the map.
type Process interface {
	// Backends lists the backends. With ping the frontends first connect to them.
	Backends(ctx context.Context, ping bool) (BackendList, error)
	TryUser(context.Context, UserQuestion) (UserTrial, error)
	// ForgetUser makes the next login of a user ask his source, on this node or on all; "" is all users.
	ForgetUser(ctx context.Context, user string, everywhere bool) error
	// AllowShrink lets the next dump of the MUPDATE server be much smaller than the one before.
	AllowShrink() error
}

// The endpoints of ProcessRoutes.
var (
	ListBackends = Endpoint[None, BackendList]{Method: "GET", Path: "/v1/backends", Access: AccessLocal,
		Summary: "List the backends and whether the frontends can reach them.",
		Query: []Param{{Name: "ping", Switch: true, Summary: "the frontends first probe each backend, and one of them reads its disk space"},
			{Name: "routine", Switch: true, Summary: "with ping, for repeated queries: certificates and working services other than IMAP and LMTP are not probed, and disk space is read only once"}, AllParam}}
	TryUser = Endpoint[UserQuestion, UserTrial]{Method: "POST", Path: "/v1/users/test", ReadOnly: true, Access: AccessAdmin,
		Summary: "Test a login against every authentication source."}
	ForgetUser = Endpoint[ForgetRequest, None]{Method: "POST", Path: "/v1/users/forget", Subject: "the authentication cache", Event: "cleared", Access: AccessAdmin,
		Summary: "Clear the authentication cache for one user, or for all."}
	AllowShrink = Endpoint[None, None]{Method: "POST", Path: "/v1/mupdate/allow-shrink", Subject: "the next MUPDATE dump", Event: "allowed to shrink", Access: AccessAdmin,
		Summary: "Allow this node's next MUPDATE dump to be much smaller than the previous one."}
)

// ListBackends after the frontends have connected to each backend. PollBackends is for repeated queries.
var (
	PingBackends = ListBackends.WithFlag("ping", true)
	PollBackends = PingBackends.WithFlag("routine", true)
)

// ProcessRoutes are the routes about the running program.
func ProcessRoutes(p Process) []Route {
	return []Route{
		ListBackends.HandleRequest(func(ctx context.Context, r *http.Request, _ None) (BackendList, error) {
			ctx = context.WithValue(ctx, routineKey{}, r.URL.Query().Has("routine"))
			return p.Backends(Scoped(ctx, r), r.URL.Query().Has("ping"))
		}),
		TryUser.Handle(p.TryUser),
		ForgetUser.Handle(func(ctx context.Context, f ForgetRequest) (None, error) {
			return None{}, p.ForgetUser(ctx, f.User, f.AllNodes)
		}),
		AllowShrink.Handle(func(context.Context, None) (None, error) { return None{}, p.AllowShrink() }),
	}
}

// The endpoints of package sessions.
var (
	ListSessions = Endpoint[None, SessionList]{Method: "GET", Path: "/v1/sessions", Access: AccessRead,
		Summary: "List the client sessions of the frontends, at most 10,000 per node. `truncated` names the nodes at that limit.",
		Query:   []Param{{Name: "user", Summary: "only this user's sessions"}, AllParam}}
	KickSession = Endpoint[None, KickAnswer]{Method: "DELETE", Path: "/v1/sessions/{id}", Event: "disconnected", Access: AccessAdmin,
		Summary: "Disconnect a client session.",
		Query:   []Param{{Name: "reason", Summary: "text that the client receives"}, {Name: "by", Summary: "the operator, for the log and the events"}}}
)

type routineKey struct{}

// Routine reports whether a query for the backends is one of a series, and should therefore cost them little.
func Routine(ctx context.Context) bool { return ctx.Value(routineKey{}) == true }
