package admin

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"time"

	"murder/internal/mbox"
)

// operatorHeader names the person behind a request, percent-encoded. It counts only for a Caller with Delegate.
const operatorHeader = "Murder-Operator"

// Auditor stores the audit log.
type Auditor interface {
	// Begin records that an action starts. The function that it returns records the result.
	Begin(SiteEvent) (end func(SiteEvent))
}

// trail is the audit record of one request. A nil trail records nothing.
type trail struct {
	auditor   Auditor
	route     Route
	event     SiteEvent
	fields    description
	plan      bool // the request asks only for a plan
	unchanged bool // the handler knows that the plan has changed nothing
	end       func(SiteEvent)
}

var errNotApplied = errors.New("the plan was blocked, or had nothing to do")

type trailKey struct{}

func trailOf(ctx context.Context) *trail {
	t, _ := ctx.Value(trailKey{}).(*trail)
	return t
}

// audited reports whether the requests of a route are recorded. A route has to opt out.
func (r Route) audited() bool { return r.Event != "" || r.Method != http.MethodGet && !r.ReadOnly }

// serveAudited serves a request and records it. A JSON route reports its request and result itself.
func serveAudited(auditor Auditor, route Route, w http.ResponseWriter, r *http.Request) {
	caller := CallerOf(r.Context())
	t := &trail{auditor: auditor, route: route, event: SiteEvent{Kind: EventAdmin, By: caller.Operator(""), From: caller.From, Polled: route.Polled}}
	t.fields.addURL(route, r)
	if route.takes("apply") {
		t.plan = !r.URL.Query().Has("apply")
	}
	r = r.WithContext(context.WithValue(r.Context(), trailKey{}, t))
	if route.json {
		route.serve(w, r)
		return
	}
	t.begin(r.Context(), reflect.Value{})
	status, err := &statusWriter{ResponseWriter: w}, errors.New("the response was interrupted")
	defer func() { t.finish(reflect.Value{}, err) }() // a handler aborts a response by a panic
	route.serve(status, r)
	if err = nil; status.code >= http.StatusBadRequest {
		err = errors.New(http.StatusText(status.code))
	}
}

// begin records the request before it runs, so that there is a record even if the node dies, or removes itself.
func (t *trail) begin(ctx context.Context, request reflect.Value) {
	if t == nil {
		return
	}
	t.fields.addRequest(request)
	if apply, ok := jsonField(request, "apply"); ok && apply.IsZero() && !t.route.Immediate {
		t.plan = true
	}
	claimed := t.fields.by
	t.event.At, t.event.By = time.Now(), cmp.Or(CallerOf(ctx).Operator(claimed), UnknownOperator)
	t.event.Subject = cmp.Or(t.route.Subject, t.fields.subject)
	if t.route.Subject != "" && t.fields.subject != "" {
		t.event.Subject += " " + t.fields.subject
	}
	if !t.plan {
		t.end = t.auditor.Begin(t.worded("was to be", ResultUnfinished))
	}
}

func (t *trail) finish(response reflect.Value, err error) {
	if t == nil {
		return
	}
	if err == nil {
		err = reportedFailure(response)
	}
	if t.plan {
		if err != nil || t.unchanged {
			return
		}
		t.end = t.auditor.Begin(t.worded("was to be", ResultUnfinished))
	}
	if err == nil {
		verb := "was"
		if changed, ok := jsonField(response, "changed"); ok && changed.IsZero() {
			verb, t.fields.details = "was not", append(t.fields.details, "nothing changed")
		}
		t.fields.addResponse(response)
		t.end(t.worded(verb, ResultOK))
		return
	}
	e := t.worded("could not be", ResultFailed)
	if errors.Is(err, mbox.ErrUnknownOutcome) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		e = t.worded("may have been", ResultFailed)
	}
	e.Bad, e.Error = true, t.fields.scrub(err.Error())
	t.end(e)
}

// reportedFailure returns the failure in a successful HTTP response. Beside "applied", "error" describes a job and not the request.
func reportedFailure(response reflect.Value) error {
	applied, hasApplied := jsonField(response, "applied")
	failure, hasError := jsonField(response, "error")
	switch {
	case hasApplied && applied.IsZero():
		return errNotApplied
	case !hasApplied && hasError && !failure.IsZero():
		return errors.New(failure.String())
	}
	return nil
}

func (t *trail) worded(verb, result string) SiteEvent {
	e := t.event
	e.Result, e.Text = result, verb+" "+cmp.Or(t.route.Event, "changed by "+t.route.Method+" "+t.route.Path)
	if len(t.fields.details) > 0 {
		e.Text += " (" + strings.Join(t.fields.details, ", ") + ")"
	}
	return e
}

// Action is a change that a client makes without the node, such as an edit of the users file. The client reports it
// before it starts, and again with the result.
type Action struct {
	Subject string    `json:"subject"`
	Event   string    `json:"event"` // continues "SUBJECT was"
	Details []string  `json:"details,omitempty"`
	Started time.Time `json:"started,omitzero"` // "at" of the response to the first report
	Done    bool      `json:"done,omitempty"`
	Error   string    `json:"error,omitempty"`
}

// Record words the audit record of an action that a caller has reported.
func (a Action) Record(c Caller) SiteEvent {
	t := trail{route: Route{Event: a.Event}, fields: description{details: a.Details},
		event: SiteEvent{Kind: EventAdmin, Subject: a.Subject, By: cmp.Or(c.Name, UnknownOperator), From: c.From + ", self-reported"}}
	switch {
	case !a.Done:
		return t.worded("was to be", ResultUnfinished)
	case a.Error == "":
		return t.worded("was", ResultOK)
	}
	t.event.Bad, t.event.Error = true, a.Error
	return t.worded("could not be", ResultFailed)
}

// Describe sets the subject and the details of a request's audit record, for a handler that knows them better than the
// request does.
func Describe(ctx context.Context, subject string, details ...string) {
	if t := trailOf(ctx); t != nil {
		t.event.Subject, t.fields.details = subject, details
	}
}

// OnlyPlans keeps a plan out of the audit log, for a response that does not show whether anything was applied.
func OnlyPlans(ctx context.Context, only bool) {
	if t := trailOf(ctx); t != nil {
		t.unchanged = only
	}
}

// withOperator applies the operator header to the caller of a request.
func withOperator(r *http.Request) *http.Request {
	name, err := url.QueryUnescape(r.Header.Get(operatorHeader))
	if err != nil || name == "" {
		return r
	}
	caller := CallerOf(r.Context())
	caller.Name = caller.Operator(name)
	return r.WithContext(WithCaller(r.Context(), caller))
}

// As returns a client that names an operator in every request.
func (c *Client) As(operator string) *Client {
	named := *c
	named.operator = operator
	return &named
}

type statusWriter struct {
	http.ResponseWriter
	code int
}

func (w *statusWriter) WriteHeader(code int) {
	w.code = code
	w.ResponseWriter.WriteHeader(code)
}

// Unwrap is for http.ResponseController.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
