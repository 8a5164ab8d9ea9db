package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"reflect"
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

// Route is one row of the admin API's table. JSON and Raw attach its handler.
type Route struct {
	Method  string
	Path    string // a pattern of http.ServeMux
	Access  Access // the lowest level that may call it
	Summary string // one sentence for docs/reference/admin-api.md
	Query   []Param
	// Timeout bounds a JSON route; the default is 30 s. With a longer one the client receives "102 Processing"
	// while it waits. Raw routes set their own deadlines.
	Timeout time.Duration
	// MaxBody bounds the request of a JSON route, in bytes; the default is 1 MiB.
	MaxBody int64
	// Request and Response describe the bodies. JSON fills in those that are left empty.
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

	serve http.HandlerFunc
	json  bool
}

// Param is a query parameter.
type Param struct{ Name, Summary string }

// Body describes a request or response: a JSON type, a format in words, or both.
type Body struct {
	Type   reflect.Type
	Format string
}

// BodyOf describes a body of JSON type T.
func BodyOf[T any](format string) Body { return Body{reflect.TypeFor[T](), format} }

// None is the request type of a route that reads no JSON, and the response type of one that responds with {}.
type None struct{}

// JSON attaches a handler that receives the decoded request and returns the response. An *Error sets the HTTP status.
func JSON[In, Out any](route Route, f func(ctx context.Context, r *http.Request, in In) (Out, error)) Route {
	none := reflect.TypeFor[None]()
	decode := reflect.TypeFor[In]() != none
	if decode {
		route.Request.Type = reflect.TypeFor[In]()
	}
	if reflect.TypeFor[Out]() != none {
		route.Response.Type = reflect.TypeFor[Out]()
	}
	route.Timeout, route.json = cmp.Or(route.Timeout, requestLimit), true
	route.serve = func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), route.Timeout)
		defer cancel()
		r.Body = http.MaxBytesReader(w, r.Body, cmp.Or(route.MaxBody, maxRequest))
		var in In
		if decode {
			if err := read(r, &in); err != nil {
				writeError(w, err)
				return
			}
		}
		trailOf(ctx).begin(ctx, reflect.ValueOf(in))
		out, err := f(ctx, r, in)
		trailOf(ctx).finish(reflect.ValueOf(out), err)
		if err != nil {
			writeError(w, err)
			return
		}
		writeJSON(w, http.StatusOK, out)
	}
	if route.Timeout > requestLimit {
		route.serve = patient(workEvery, route.serve)
	}
	return route
}

// Raw attaches a handler that writes its own response.
func Raw(route Route, h http.HandlerFunc) Route {
	route.serve = h
	return route
}

// Guarded returns a route that responds with status 503 while check fails.
func (route Route) Guarded(check func() error) Route {
	serve := route.serve
	return Raw(route, func(w http.ResponseWriter, r *http.Request) {
		if err := check(); err != nil {
			writeError(w, &Error{Code: http.StatusServiceUnavailable, Message: err.Error()})
			return
		}
		serve(w, r)
	})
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
			if r = withOperator(r); auditor != nil && route.audited() {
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

// Call sends a request to a route and decodes the response. It is the client side of routes that other packages
// define; in is nil for a request without a body.
func Call[Out any](ctx context.Context, c *Client, method, path string, in any) (out Out, err error) {
	err = c.do(ctx, method, path, in, &out)
	return out, err
}
