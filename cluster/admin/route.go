package admin

import (
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"time"
)

// Access is a level of privilege. Each level includes the ones before it.
type Access int

const (
	AccessPublic   Access = iota + 1 // anyone who reaches admin.listen: health checks and metrics
	AccessGuest                      // any account of the host, if admin.listen is a loopback address
	AccessLocal                      // the trusted ones among them: also mailbox names
	AccessRead                       // authenticated: also who is logged in, and who changed what from where
	AccessHelpDesk                   // authenticated: locks, undeletion and quotas, where MayChange allows it
	AccessAdmin                      // authenticated: changes, secrets and backups
)

func (a Access) String() string {
	if a < AccessPublic || a > AccessAdmin {
		return "none"
	}
	return [...]string{AccessPublic: "public", AccessGuest: "guest", AccessLocal: "local", AccessRead: "read", AccessHelpDesk: "helpdesk", AccessAdmin: "admin"}[a]
}

// Route is one row of the admin API's table. Endpoint.Handle returns one.
type Route struct {
	Method  string
	Path    string // a pattern of http.ServeMux
	Access  Access // the lowest level that may call it
	Summary string // one sentence for admin-api.md and openapi.json in docs/reference
	Query   []Param
	// Timeout bounds a JSON route; the default is 30 s. With a longer one the client receives "102 Processing"
	// while it waits. With HandleRaw the handler sets its own deadlines.
	Timeout time.Duration
	// MaxBody bounds the request of a JSON route, in bytes; the default is 1 MiB.
	MaxBody int64
	// Request and Response describe what the bodies' types do not say.
	Request, Response Body

	// Every request that is not a GET goes into the audit log, unless it asks only for a plan or the route is ReadOnly.
	ReadOnly bool
	// Immediate marks a route that has no plan, although its request has an "apply" field.
	Immediate bool
	// Polled marks a route that clients repeat while they wait. Equal requests with equal results share a record.
	Polled bool
	// Event words the audit record, and continues "SUBJECT was": "drained". It also makes a GET route audited.
	Event string
	// Subject is put before the name that the request gives, if it gives one: "join token".
	Subject string

	serve  http.HandlerFunc
	json   bool
	values url.Values // that a client sends
}

// Param is a query parameter.
type Param struct {
	Name, Summary string
	Repeated      bool
	// Switch marks one that needs no value. Handlers only test whether it is present.
	Switch bool
}

func (route Route) takes(param string) bool {
	return slices.ContainsFunc(route.Query, func(p Param) bool { return p.Name == param })
}

// withoutOffSwitches keeps a client's apply=false from applying.
func (route Route) withoutOffSwitches(r *http.Request) *http.Request {
	for _, p := range route.Query {
		query := r.URL.Query()
		on, err := strconv.ParseBool(query.Get(p.Name))
		if p.Switch && err == nil && !on {
			query.Del(p.Name)
			r = r.Clone(r.Context())
			r.URL.RawQuery = query.Encode()
		}
	}
	return r
}

// Body describes a request or response.
type Body struct {
	Format    string // in words
	MediaType string // if it is not JSON
	Statuses  []int  // other than 200, with which a response also has this body

	of reflect.Type
}

// Guarded returns a route that responds with status 503 while check fails.
func (route Route) Guarded(check func() error) Route {
	serve := route.serve
	route.serve = func(w http.ResponseWriter, r *http.Request) {
		if err := check(); err != nil {
			writeError(w, &Error{Code: http.StatusServiceUnavailable, Message: err.Error()})
			return
		}
		serve(w, r)
	}
	return route
}

// NewHandler serves a table of routes to the Caller in each request's context; without one it serves nothing.
// Like http.ServeMux it panics on an invalid table.
func NewHandler(routes []Route) http.Handler { return NewAuditedHandler(routes, nil) }

// NewAuditedHandler is NewHandler with an audit log.
func NewAuditedHandler(routes []Route, auditor Auditor) http.Handler {
	mux := http.NewServeMux()
	for _, route := range routes {
		pattern := route.Method + " " + route.Path
		if route.Method == "" || route.Access < AccessPublic || route.Summary == "" || route.serve == nil {
			panic(fmt.Sprintf("admin route %q needs a method, an access level, a summary and a handler", pattern))
		}
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			caller := CallerOf(r.Context())
			if caller.Refuse != nil && route.Access == AccessLocal {
				if refusal := caller.Refuse(); refusal != nil {
					writeError(w, refusal)
					return
				}
			} else if caller.Access < route.Access {
				refuse(w, r, &Error{Code: http.StatusForbidden, Message: fmt.Sprintf("%s needs %s access", pattern, route.Access)})
				return
			}

			r = withOperator(route.withoutOffSwitches(r))
			if auditor != nil && route.audited() {
				serveAudited(auditor, route, w, r)
				return
			}
			route.serve(w, r)
		})
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		refuse(w, r, &Error{Code: http.StatusNotFound, Message: "no such request: " + r.Method + " " + r.URL.Path})
	})
	return mux
}

// refuse reports e to an authenticated caller. Others are not told which routes exist.
func refuse(w http.ResponseWriter, r *http.Request, e *Error) {
	if CallerOf(r.Context()).Access < AccessRead {
		http.Error(w, "here are /livez, /readyz, /healthz/cluster, /v1/health and /metrics; changes go through the admin socket", http.StatusNotFound)
		return
	}
	writeError(w, e)
}
