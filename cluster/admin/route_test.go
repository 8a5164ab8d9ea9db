package admin

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

func TestRoutesCheckAccess(t *testing.T) {
	t.Parallel()
	var routes []Route
	for level := AccessPublic; level <= AccessAdmin; level++ {
		routes = append(routes, Endpoint[None, string]{Method: "GET", Path: "/" + level.String(), Access: level, Summary: "Test."}.Handle(
			func(ctx context.Context, _ None) (string, error) { return CallerOf(ctx).Name, nil }))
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
	NewHandler([]Route{Endpoint[None, None]{Method: "GET", Path: "/x", Summary: "Test."}.HandleRaw(http.NotFound)})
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

func TestEndpointCarriesPathQueryAndOperator(t *testing.T) {
	t.Parallel()
	type request struct {
		By string `json:"by"`
	}
	echo := Endpoint[request, []string]{Method: "POST", Path: "/{a}/x/{b...}", Access: AccessAdmin, Summary: "Test.", Query: []Param{{Name: "q"}, {Name: "on"}}}
	client := NewLocalClient(NewHandler([]Route{echo.HandleRequest(func(_ context.Context, r *http.Request, in request) ([]string, error) {
		return []string{r.PathValue("a"), r.PathValue("b"), r.URL.RawQuery, in.By}, nil
	})}))
	ctx := WithCaller(t.Context(), Caller{Name: "web", Access: AccessAdmin})

	at := echo.At("{1}/?").At("a/b")
	got, err := at.With("q", "1", "&").WithFlag("on", false).Call(ctx, client, request{By: "root"})
	if want := []string{"{1}/?", "a/b", "q=1&q=%26", "web"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if _, err := at.With("other", "1").Do(ctx, client); err == nil {
		t.Error("a parameter that the route does not declare was sent")
	}
}

func TestSwitchesCanBeOff(t *testing.T) {
	t.Parallel()
	route := Endpoint[None, []bool]{Method: "GET", Path: "/x/{id}", Access: AccessPublic, Summary: "Test.",
		Query: []Param{{Name: "apply", Switch: true}, {Name: "as_of"}}}
	api := NewHandler([]Route{route.HandleRequest(func(_ context.Context, r *http.Request, _ None) ([]bool, error) {
		return []bool{r.URL.Query().Has("apply"), r.URL.Query().Get("as_of") == "0" && r.PathValue("id") == "a"}, nil
	})})

	for query, want := range map[string]string{"apply": "true", "apply=1": "true", "apply=yes": "true", "apply=false": "false", "apply=0": "false", "": "false"} {
		w := httptest.NewRecorder()
		ctx := WithCaller(t.Context(), Caller{Access: AccessPublic})
		api.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/x/a?as_of=0&"+query, nil))
		if got := strings.Join(strings.Fields(w.Body.String()), ""); got != "["+want+",true]" {
			t.Errorf("%q: %s", query, got)
		}
	}
}
