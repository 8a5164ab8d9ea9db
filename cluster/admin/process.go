package admin

import (
	"context"
	"net/http"
	"net/url"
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

// ProcessRoutes are the routes about the running program.
func ProcessRoutes(p Process) []Route {
	return []Route{
		JSON(Route{Method: "GET", Path: "/v1/backends", Access: AccessLocal, Summary: "List the backends and whether the frontends can reach them.",
			Query: []Param{{"ping", "the frontends first probe each backend, and one of them reads its disk space"},
				{"routine", "with ping, for repeated queries: certificates and working services other than IMAP and LMTP are not probed, and disk space is read only once"}, AllParam}},
			func(ctx context.Context, r *http.Request, _ None) (BackendList, error) {
				ctx = context.WithValue(ctx, routineKey{}, r.URL.Query().Has("routine"))
				return p.Backends(Scoped(ctx, r), r.URL.Query().Has("ping"))
			}),
		JSON(Route{Method: "POST", Path: "/v1/users/test", ReadOnly: true, Access: AccessAdmin, Summary: "Test a login against every authentication source."},
			func(ctx context.Context, _ *http.Request, q UserQuestion) (UserTrial, error) {
				return p.TryUser(ctx, q)
			}),
		JSON(Route{Method: "POST", Path: "/v1/users/forget", Subject: "the authentication cache", Event: "cleared", Access: AccessAdmin, Summary: "Clear the authentication cache for one user, or for all."},
			func(ctx context.Context, _ *http.Request, f ForgetRequest) (None, error) {
				return None{}, p.ForgetUser(ctx, f.User, f.AllNodes)
			}),
		JSON(Route{Method: "POST", Path: "/v1/mupdate/allow-shrink", Subject: "the next MUPDATE dump", Event: "allowed to shrink", Access: AccessAdmin,
			Summary: "Allow this node's next MUPDATE dump to be much smaller than the previous one."},
			func(context.Context, *http.Request, None) (None, error) { return None{}, p.AllowShrink() }),
	}
}

// Sessions lists the clients of the mail frontends, of one user if it is not empty.
func (c *Client) Sessions(ctx context.Context, user string) (a SessionList, err error) {
	return a, c.do(ctx, http.MethodGet, c.scoped("/v1/sessions", url.Values{"user": {user}}), nil, &a)
}

// Kick ends a session. by is the operator, for the log and the events.
func (c *Client) Kick(ctx context.Context, id, reason, by string) (a KickAnswer, err error) {
	return a, c.do(ctx, http.MethodDelete, "/v1/sessions/"+url.PathEscape(id)+"?"+url.Values{"reason": {reason}, "by": {by}}.Encode(), nil, &a)
}

// Backends lists the servers of the map and how the frontends reach them.
func (c *Client) Backends(ctx context.Context) (a BackendList, err error) {
	return a, c.do(ctx, http.MethodGet, c.scoped("/v1/backends", url.Values{}), nil, &a)
}

type routineKey struct{}

// Routine reports whether a query for the backends is one of a series, and should therefore cost them little.
func Routine(ctx context.Context) bool { return ctx.Value(routineKey{}) == true }

// PollBackends is PingBackends for repeated queries.
func (c *Client) PollBackends(ctx context.Context) (BackendList, error) {
	return Call[BackendList](ctx, c, http.MethodGet, c.scoped("/v1/backends", url.Values{"ping": {""}, "routine": {""}}), nil)
}

// PingBackends is Backends after the frontends have connected to each backend.
func (c *Client) PingBackends(ctx context.Context) (BackendList, error) {
	return Call[BackendList](ctx, c, http.MethodGet, c.scoped("/v1/backends", url.Values{"ping": {""}}), nil)
}

// AllowShrink tells the node's MUPDATE server that a much smaller map is no accident.
func (c *Client) AllowShrink(ctx context.Context) error {
	return c.do(ctx, http.MethodPost, "/v1/mupdate/allow-shrink", nil, nil)
}
