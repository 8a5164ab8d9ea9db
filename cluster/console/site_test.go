package console

import (
	"context"
	"crypto/tls"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backup/mailrestore"
	"murder/cluster/mailboxes/provision"
	"murder/cluster/mailboxes/undelete"
	"murder/cluster/moves/move"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/internal/auth"
	"murder/internal/limit"
	"murder/internal/mbox"
)

// site is a console in front of an admin API that returns the fields of this struct.
type site struct {
	*Console
	t     *testing.T
	now   time.Time
	users *users

	helpDesk []string
	frontend bool

	status    admin.Status
	findings  []admin.Finding
	backends  []admin.Backend
	pairs     []pairstatus.Status
	days      []admin.PairHistory
	near      admin.NearQuota
	history   []admin.RoleChange
	mailboxes []admin.Mailbox
	sessions  []admin.Session
	events    []admin.SiteEvent
	deleted   []admin.DeletedCopy
	plan      move.PlanStatus
	migration admin.MigrationStatus
	user      admin.UserStatus
	traced    admin.Trace
	changes   atomic.Int32 // requests that would have changed something

	eventQuery atomic.Pointer[url.Values] // the latest
}

// users is a source whose accounts can change. Every password is "secret".
type users struct {
	sync.Map
	down atomic.Bool
}

func (u *users) Lookup(_ context.Context, name string, _ auth.Conn) (auth.Account, error) {
	a, ok := u.Load(name)
	switch {
	case u.down.Load():
		return auth.Account{}, auth.ErrUnavailable
	case !ok:
		return auth.Account{}, auth.ErrUnknownUser
	}
	return a.(auth.Account), nil
}

func (u *users) Verify(ctx context.Context, name, password string, c auth.Conn) (auth.Account, error) {
	if password != "secret" {
		return auth.Account{}, auth.ErrRejected
	}
	return u.Lookup(ctx, name, c)
}

func get[T any](path string, f func(*http.Request) T) admin.Route {
	return admin.Endpoint[admin.None, T]{Method: "GET", Path: path, Access: admin.AccessRead, Summary: "test"}.HandleRequest(
		func(_ context.Context, r *http.Request, _ admin.None) (T, error) { return f(r), nil })
}

func newSite(t *testing.T, actions bool) *site {
	s := &site{t: t, now: time.Now(), users: new(users), status: admin.Status{Node: "c1", ClusterID: "x", Leader: "c1", Voters: 3, VotersUp: 3, Quorum: 2,
		Nodes: []admin.NodeStatus{{ID: "c1", Role: "coordinator", Suffrage: "voter", Synced: true, Version: "2"}, {ID: "f1", Role: "frontend", Synced: true, Version: "2"}}}}
	for _, a := range []auth.Account{
		{Name: "root", Admin: true}, {Name: "boss@example.org", Admin: true}, {Name: "phone", Admin: true, Source: "app_passwords"},
		{Name: "jane"}, {Name: "webmail", Proxy: true}, {Name: "desk", Groups: []string{"helpdesk"}},
	} {
		s.users.Store(a.Name, a)
	}
	routes := []admin.Route{
		get("/v1/status", func(*http.Request) admin.Status { return s.status }),
		get("/v1/findings", func(*http.Request) []admin.Finding { return s.findings }),
		get("/v1/backends", func(*http.Request) admin.BackendList { return admin.BackendList{Backends: s.backends} }),
		get(failover.ListPairs.Path, func(*http.Request) []pairstatus.Status { return s.pairs }),
		get(admin.GetPairHistory.Path, func(*http.Request) []admin.PairHistory { return s.days }),
		get(admin.ListNearQuota.Path, func(*http.Request) admin.NearQuota { return s.near }),
		get("/v1/sessions", func(*http.Request) admin.SessionList { return admin.SessionList{Sessions: s.sessions} }),
		get("/v1/events", func(r *http.Request) admin.EventList {
			s.eventQuery.Store(new(r.URL.Query()))
			return admin.EventList{Events: s.events}
		}),
		get("/v1/moves", func(*http.Request) []move.PlanStatus { return []move.PlanStatus{s.plan} }),
		get("/v1/moves/{plan}", func(*http.Request) move.PlanStatus { return s.plan }),
		get("/v1/migration", func(*http.Request) admin.MigrationStatus { return s.migration }),
		get("/v1/users/status", func(*http.Request) admin.UserStatus { return s.user }),
		get(admin.ListLocks.Path, func(*http.Request) []admin.UserLock { return nil }),
		get("/v1/trace", func(*http.Request) admin.Trace { return s.traced }),
		get("/v1/history/{name...}", func(*http.Request) []admin.Event {
			return []admin.Event{{Kind: "activated", Location: "b1!p", Index: 7}}
		}),
		get("/v1/details/{name...}", func(r *http.Request) admin.Detail {
			if len(s.deleted) > 0 && s.deleted[0].Original == r.PathValue("name") {
				return admin.Detail{Deleted: s.deleted}
			}
			return admin.Detail{Mailbox: &admin.Mailbox{Name: r.PathValue("name"), Server: "b1", State: "active"}, Deleted: s.deleted}
		}),
		get("/v1/search", func(*http.Request) (found admin.SearchResult) {
			for _, m := range s.mailboxes {
				found.Hits = append(found.Hits, admin.SearchHit{Mailbox: m})
			}
			return found
		}),
	}
	routes = append(routes, admin.RoleChangeRoutes(func() []admin.RoleChange { return s.history })...)
	change := func(context.Context, *http.Request, admin.None) (admin.None, error) {
		s.changes.Add(1)
		return admin.None{}, nil
	}
	for _, pattern := range []string{"DELETE /v1/sessions/{id}", "POST /v1/cluster/members/{id}/{do}", "POST /v1/cluster/transfer"} {
		method, path, _ := strings.Cut(pattern, " ")
		routes = append(routes, admin.Endpoint[admin.None, admin.None]{Method: method, Path: path, Access: admin.AccessAdmin, Summary: "test"}.HandleRequest(change))
	}
	for _, path := range []string{admin.LockUser.Path, admin.UnlockUser.Path, undelete.Undelete.Path, provision.Unexpunge.Path, provision.SetQuota.Path,
		mailrestore.Restore.Path, "/v1/trace/locate"} {
		routes = append(routes, admin.Endpoint[admin.None, admin.None]{Method: "POST", Path: path, Access: admin.AccessHelpDesk, Summary: "test"}.HandleRequest(change))
	}
	mechanisms := auth.NewMechanisms(auth.Config{Source: s.users, Pause: -1, Separator: "*", Failures: limit.NewFailures(5, time.Hour, 16)})
	s.Console = New(Config{
		API: admin.NewLocalClient(admin.NewHandler(routes)), Node: "c1", Namespace: mbox.Namespace{Virtual: true}, Hostnames: []string{"mail.example.org"},
		Actions: actions, Login: func() *auth.Mechanisms { return mechanisms }, Readers: func() []string { return []string{"group:helpdesk"} }, AppSources: []string{"app_passwords"},
		HelpDesk: func() []string { return s.helpDesk }, BackendAdmin: func() bool { return !s.frontend },
		Log: slog.New(slog.DiscardHandler), Now: func() time.Time { return s.now },
	})
	return s
}

// do sends a GET request, or a POST request if there is a form.
func (s *site) do(session, path string, form url.Values, edit ...func(*http.Request)) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, "http://localhost:7405"+path, nil)
	if form != nil {
		r = httptest.NewRequest(http.MethodPost, "http://localhost:7405"+path, strings.NewReader(form.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	r.RemoteAddr, r.TLS = "192.0.2.7:50000", new(tls.ConnectionState)
	if session != "" {
		r.AddCookie(&http.Cookie{Name: cookieName, Value: session})
	}
	for _, f := range edit {
		f(r)
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

// sessionOf returns the secret that a response sets, or "".
func sessionOf(w *httptest.ResponseRecorder) string {
	cookie, err := http.ParseSetCookie(w.Header().Get("Set-Cookie"))
	if err != nil {
		return ""
	}
	return cookie.Value
}

func (s *site) token() string {
	path, _ := s.Link("operator")
	return strings.TrimPrefix(path, "/login?token=")
}

func (s *site) byLink() string {
	return sessionOf(s.do("", "/login", url.Values{"token": {s.token()}}))
}

func (s *site) byPassword(user, password string) *httptest.ResponseRecorder {
	return s.do("", "/login", url.Values{"user": {user}, "password": {password}})
}

// page returns the HTML of a page that must exist.
func (s *site) page(path string) string {
	s.t.Helper()
	w := s.do(s.byLink(), path, nil)
	if w.Code != http.StatusOK {
		s.t.Fatalf("%s: status %d: %s", path, w.Code, w.Body)
	}
	return w.Body.String()
}

var tags = regexp.MustCompile(`<[^>]*>`)

// text returns what a page says.
func (s *site) text(path string) string {
	s.t.Helper()
	return html.UnescapeString(tags.ReplaceAllString(s.page(path), ""))
}

func wantAll(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is absent from:\n%s", part, text)
		}
	}
}

var (
	pagePaths   = []string{"/", "/mailboxes", "/quotas", "/mailbox?name=x", "/user?name=jane", "/trace?to=jane", "/readers?name=jane", "/backends", "/backups", "/sessions", "/jobs", "/events"}
	actionForms = map[string]url.Values{"/node": {"do": {"drain"}, "id": {"f1"}}, "/sessions/end": {"id": {"S"}}}
)
