package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"murder/internal/mbox"
)

type auditList []string

func (l *auditList) Begin(e SiteEvent) func(SiteEvent) {
	add := func(e SiteEvent) {
		*l = append(*l, fmt.Sprintf("%s|%s|%s %s|%s|%s", e.By, e.From, e.Subject, e.Text, e.Result, e.Error))
	}
	add(e)
	return add
}

// migrated has taken every step already.
type migrated struct{ Migrator }

func (migrated) Migrate(context.Context, string, MigrationRequest) (MigrationAnswer, error) {
	return MigrationAnswer{Applied: true}, nil
}

func TestRoutesAreAuditedUnlessTheyOptOut(t *testing.T) {
	type request struct {
		Server string `json:"server"`
		Secret string `json:"new_kind_of_secret"`
		Weight *int   `json:"weight"`
		Apply  bool   `json:"apply"`
		By     string `json:"by"`
	}
	type response struct {
		Applied  bool   `json:"applied"`
		Deletes  int    `json:"deletes"`
		Password string `json:"password"`
		Error    string `json:"error"`
	}
	type report struct {
		Error string `json:"error"`
	}
	handle := func(_ context.Context, r *http.Request, in request) (response, error) {
		switch in.Server {
		case "refuses":
			return response{}, errors.New("bad secret " + in.Secret)
		case "blocked":
			return response{}, nil
		case "unknown":
			return response{}, mbox.ErrUnknownOutcome
		}
		return response{in.Apply || r.URL.Path == "/always", 3, "generated", "of an earlier attempt"}, nil
	}
	route := func(path, event string, readOnly bool) Route {
		return Endpoint[request, response]{Method: "POST", Path: path, Access: AccessAdmin, Summary: "x", Event: event, ReadOnly: readOnly}.HandleRequest(handle)
	}
	routes := []Route{route("/new", "", false), route("/set", "changed", false), route("/always", "declared", false), route("/test", "", true),
		Endpoint[request, response]{Method: "POST", Path: "/now", Access: AccessAdmin, Summary: "x", Event: "declared", Immediate: true}.HandleRequest(handle)}
	routes = append(routes, Endpoint[request, report]{Method: "POST", Path: "/round", Access: AccessAdmin, Summary: "x", Event: "compared", Immediate: true}.HandleRequest(func(context.Context, *http.Request, request) (report, error) { return report{"no route"}, nil }))
	routes = append(routes, MigrationRoutes(migrated{})...)
	for _, c := range []struct {
		path     string
		in       request
		delegate bool
		want     []string
	}{
		{"/new", request{Server: "be1", Apply: true}, true,
			[]string{"ops|socket|be1 was to be changed by POST /new|unfinished|", "ops|socket|be1 was changed by POST /new (deletes 3)|ok|"}},
		{"/set", request{Server: "be1", Secret: "hunter2", Weight: new(0), Apply: true, By: "forged"}, false,
			[]string{"root|socket|be1 was to be changed (weight 0)|unfinished|", "root|socket|be1 was changed (weight 0, deletes 3)|ok|"}},
		{"/set", request{Server: "refuses", Secret: "hunter2", Apply: true, By: "sudoer"}, true,
			[]string{"sudoer|socket|refuses was to be changed|unfinished|", "sudoer|socket|refuses could not be changed|failed|bad secret [hidden]"}},
		{"/set", request{Server: "unknown", Apply: true}, true,
			[]string{"ops|socket|unknown was to be changed|unfinished|", "ops|socket|unknown may have been changed|failed|" + mbox.ErrUnknownOutcome.Error()}},
		{"/always", request{Server: "be1"}, true, []string{"ops|socket|be1 was to be declared|unfinished|", "ops|socket|be1 was declared (deletes 3)|ok|"}},
		{"/set", request{Server: "blocked", Apply: true}, true,
			[]string{"ops|socket|blocked was to be changed|unfinished|", "ops|socket|blocked could not be changed|failed|" + errNotApplied.Error()}},
		{"/round", request{Server: "be1"}, true,
			[]string{"ops|socket|be1 was to be compared|unfinished|", "ops|socket|be1 could not be compared|failed|no route"}},
		{"/now", request{Server: "refuses"}, true,
			[]string{"ops|socket|refuses was to be declared|unfinished|", "ops|socket|refuses could not be declared|failed|bad secret "}},
		{"/v1/migration/takeover", request{}, true, nil},
		{"/set", request{Server: "be1"}, true, nil},
		{"/test", request{Server: "be1", Apply: true}, true, nil},
	} {
		var got auditList
		ctx := WithCaller(t.Context(), Caller{Name: "root", From: "socket", Access: AccessAdmin, Delegate: c.delegate})
		_, _ = Endpoint[request, response]{Method: "POST", Path: c.path}.Call(ctx, NewLocalClient(NewAuditedHandler(routes, &got)).As("ops"), c.in) // the record has the error
		if !slices.Equal(got, c.want) {
			t.Errorf("%s %+v:\n got %q\nwant %q", c.path, c.in, got, c.want)
		}
	}
}
