// Package console is the web console that every node serves.
//
// It is a client of the admin API and has no data of its own. Pages are rendered on the server and contain no script,
// so a name that a user has chosen can never become one.
package console

import (
	"embed"
	"log/slog"
	"net/http"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/internal/auth"
	"murder/internal/mbox"
)

//go:embed static templates
var files embed.FS

const (
	policy  = "default-src 'none'; style-src 'self'; img-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'"
	maxForm = 16 << 10
	// queryTimeout keeps pages quick while nodes are unreachable. The pages name those nodes.
	queryTimeout = 2 * time.Second
)

// Config is what a console needs of its node.
type Config struct {
	API           *admin.Client // in this process: it must honour the admin.Caller of each context
	Node, Version string
	Namespace     mbox.Namespace
	Hostnames     []string
	Actions       bool

	// Login returns the mechanisms by which users authenticate, or nil if the node has none, or none yet.
	Login func() *auth.Mechanisms
	// Readers returns the canonical users and groups that may view the console without being administrators.
	Readers func() []string
	// HelpDesk returns those who may also lock, unlock, undelete and set quotas, for the users that Guard allows.
	HelpDesk func() []string
	Guard    admin.Guard
	// BackendAdmin reports whether this node has an administrator's login at the backends.
	BackendAdmin func() bool
	// AppSources are the sources of app passwords. Those are for mail clients, and do not open the console.
	AppSources []string

	Log *slog.Logger
	Now func() time.Time
}

// Console is an http.Handler for all pages.
type Console struct {
	http.Handler
	cfg    Config
	logins logins
	pages  pages

	status   shared[admin.Status]
	findings shared[[]admin.Finding]
	backends shared[admin.BackendList]
	pinged   shared[admin.BackendList] // with recent disk space
	recent   shared[admin.EventList]
	sessions shared[admin.SessionList]
	plans    shared[[]plan]
	pairs    shared[[]pairstatus.Status]
	lastDay  shared[[]admin.PairHistory]
	quotas   shared[admin.NearQuota]
}

// New returns a console.
func New(cfg Config) *Console {
	c := &Console{cfg: cfg}
	c.status.fetch, c.findings.fetch, c.backends.fetch, c.plans.fetch = cfg.API.Status, fetcher(cfg.API, admin.ListFindings), fetcher(cfg.API, admin.PollBackends), c.fetchPlans
	c.pairs.fetch, c.pinged.fetch = fetcher(cfg.API, failover.ListPairs), fetcher(cfg.API, admin.PingBackends)
	c.lastDay.fetch, c.quotas.fetch = fetcher(cfg.API, admin.GetPairHistory), fetcher(cfg.API, admin.ListNearQuota)
	c.recent.fetch, c.sessions.fetch = fetcher(cfg.API, admin.ListEvents.With("limit", "6")), fetcher(cfg.API, admin.ListSessions)

	private := http.NewServeMux()
	private.HandleFunc("GET /{$}", c.overview)
	private.HandleFunc("GET /mailboxes", c.search)
	private.HandleFunc("GET /mailbox", c.mailbox)
	private.HandleFunc("GET /quotas", c.quotaList)
	private.HandleFunc("GET /user", c.user)
	private.HandleFunc("GET /readers", c.readers)
	private.HandleFunc("GET /trace", c.trace)
	private.HandleFunc("GET /backends", c.backendList)
	private.HandleFunc("GET /backups", c.backups)
	private.HandleFunc("GET /sessions", c.sessionList)
	private.HandleFunc("GET /jobs", c.jobs)
	private.HandleFunc("GET /events", c.events)
	private.HandleFunc("GET /node", c.acting(c.nodePlan))
	private.HandleFunc("POST /node", c.acting(c.nodeAction))
	private.HandleFunc("POST /sessions/end", c.acting(c.endSession))
	private.HandleFunc("POST /lock", c.helping(c.lock))
	private.HandleFunc("POST /unlock", c.helping(c.unlock))
	private.HandleFunc("GET /undelete", c.helping(c.onBackends(c.undeletePlan)))
	private.HandleFunc("POST /undelete", c.helping(c.onBackends(c.undelete)))
	private.HandleFunc("GET /unexpunge", c.helping(c.onBackends(c.unexpungePlan)))
	private.HandleFunc("POST /unexpunge", c.helping(c.onBackends(c.unexpunge)))
	private.HandleFunc("GET /restore", c.helping(c.onBackends(c.restorePlan)))
	private.HandleFunc("POST /restore", c.helping(c.onBackends(c.restore)))
	private.HandleFunc("POST /quota", c.helping(c.onBackends(c.setQuota)))
	private.HandleFunc("POST /trace/locate", c.acting(c.onBackends(c.locate)))
	private.HandleFunc("POST /logout", c.logout)
	private.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		c.message(w, r, http.StatusNotFound, "There is no such page.", "")
	})

	mux := http.NewServeMux()
	for _, name := range []string{"style.css", "icon.svg"} {
		mux.HandleFunc("GET /"+name, func(w http.ResponseWriter, r *http.Request) { http.ServeFileFS(w, r, files, "static/"+name) })
	}
	mux.HandleFunc("GET /login", func(w http.ResponseWriter, r *http.Request) { c.loginPage(w, r, http.StatusOK, "") })
	mux.HandleFunc("POST /login", c.login)
	mux.Handle("/", c.authenticated(private))
	c.Handler = harden(admin.RequireOwnHost("", cfg.Hostnames, http.NewCrossOriginProtection().Handler(mux)))
	return c
}

func harden(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		next.ServeHTTP(w, r)
	})
}
