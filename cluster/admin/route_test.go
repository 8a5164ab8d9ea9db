package admin

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRoutesCheckAccess(t *testing.T) {
	t.Parallel()
	var routes []Route
	for level := AccessPublic; level <= AccessAdmin; level++ {
		routes = append(routes, JSON(Route{Method: "GET", Path: "/" + level.String(), Access: level, Summary: "Test."},
			func(ctx context.Context, _ *http.Request, _ None) (string, error) { return CallerOf(ctx).Name, nil }))
	}
	api := NewHandler(routes)
	for has, want := range map[Access][6]int{
		0:              {404, 404, 404, 404, 404, 404},
		AccessPublic:   {200, 404, 404, 404, 404, 404},
		AccessGuest:    {200, 200, 404, 404, 404, 404},
		AccessLocal:    {200, 200, 200, 404, 404, 404},
		AccessRead:     {200, 200, 200, 200, 403, 403},
		AccessHelpDesk: {200, 200, 200, 200, 200, 403},
		AccessAdmin:    {200, 200, 200, 200, 200, 200},
	} {
		for i, route := range routes {
			w := httptest.NewRecorder()
			ctx := WithCaller(t.Context(), Caller{Name: "ops", Access: has})
			api.ServeHTTP(w, httptest.NewRequestWithContext(ctx, route.Method, route.Path, nil))
			if w.Code != want[i] || strings.Contains(w.Body.String(), `"ops"`) != (want[i] == http.StatusOK) {
				t.Errorf("%s access to %s: %d %s, want %d", has, route.Path, w.Code, w.Body, want[i])
			}
		}
	}
}

func TestRouteWithoutAccessLevelIsRejected(t *testing.T) {
	t.Parallel()
	defer func() {
		if recover() == nil {
			t.Error("the route was accepted")
		}
	}()
	NewHandler([]Route{Raw(Route{Method: "GET", Path: "/x", Summary: "Test."}, http.NotFound)})
}

func TestOnlyDelegatesNameTheOperator(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		caller        Caller
		claimed, want string
	}{
		{Caller{Name: "root", Delegate: true}, "ops", "ops"},
		{Caller{Name: "root", Delegate: true}, "", "root"},
		{Caller{Name: "web"}, "ops", "web"},
	} {
		if got := c.caller.Operator(c.claimed); got != c.want {
			t.Errorf("%+v claims %q: got %q, want %q", c.caller, c.claimed, got, c.want)
		}
	}
}
