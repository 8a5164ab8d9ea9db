package console

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/internal/auth"
)

func TestLinkWorksOnce(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	token := s.token()
	use := func(s *site, token string) string { return sessionOf(s.do("", "/login", url.Values{"token": {token}})) }
	for range 5 {
		if w := s.do("", "/login?token="+token, nil); w.Code != http.StatusOK || sessionOf(w) != "" {
			t.Fatalf("a preview got status %d and session %q", w.Code, sessionOf(w))
		}
	}
	if s.do(token, "/", nil).Code != http.StatusUnauthorized {
		t.Error("the link works as a cookie")
	}
	if use(newSite(t, true), token) != "" {
		t.Error("the link works on another node")
	}
	w := s.do("", "/login", url.Values{"token": {token}})
	wantAll(t, w.Header().Get("Set-Cookie"), "__Host-murder=", "HttpOnly", "Secure", "SameSite=Strict")
	if s.do(sessionOf(w), "/", nil).Code != http.StatusOK {
		t.Error("the link does not work")
	}
	if use(s, token) != "" {
		t.Error("the link works twice")
	}
	if use(s, sessionOf(w)) != "" {
		t.Error("a session can be exchanged for a new one")
	}
	token = s.token()
	if s.now = s.now.Add(61 * time.Second); use(s, token) != "" {
		t.Error("the link works after 61 s")
	}
}

func TestSessionsEnd(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	works := func(session string) bool { return s.do(session, "/events", nil).Code == http.StatusOK }
	idle, busy, left := s.byLink(), s.byLink(), s.byLink()
	if s.do(left, "/logout", url.Values{}); works(left) {
		t.Error("a session works after logout")
	}
	for i := 1; i <= 25; i++ {
		if s.now = s.now.Add(30 * time.Minute); works(busy) != (i <= 24) {
			t.Errorf("a busy session after %d half hours: works is %v", i, works(busy))
		}
		if i == 3 && works(idle) {
			t.Error("a session works after 90 idle minutes")
		}
	}
	for range 3 * maxPerName {
		s.byLink()
	}
	if len(s.logins.grants) > maxPerName {
		t.Errorf("one name has %d sessions", len(s.logins.grants))
	}
}

func TestNothingWithoutSession(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	for _, path := range append(pagePaths, "/node?do=drain&id=f1", "/sessions/end", "/logout", "/v1/status", "/metrics", "/static/style.css", "/templates/login.html") {
		for _, form := range []url.Values{nil, {"do": {"drain"}, "id": {"f1"}}} {
			for _, session := range []string{"", "guessed"} {
				if w := s.do(session, path, form); w.Code != http.StatusUnauthorized || strings.Contains(w.Body.String(), "c1") {
					t.Errorf("%s: status %d: %s", path, w.Code, w.Body)
				}
			}
		}
	}
	for _, path := range []string{"/style.css", "/icon.svg", "/login"} {
		w := s.do("", path, nil)
		if w.Code != http.StatusOK || w.Header().Get("Content-Security-Policy") != policy || w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%s: status %d, %v", path, w.Code, w.Header())
		}
	}
	if s.changes.Load() > 0 {
		t.Error("something was changed")
	}
}

func TestForeignHost(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	session := s.byLink()
	for host, ok := range map[string]bool{
		"localhost:9000": true, "127.0.0.1:7405": true, "[::1]:7405": true, "MAIL.example.org": true,
		"other.example": false, "localhost.other.example:7405": false, "127.0.0.1.other.example": false, "192.0.2.1:7405": false,
	} {
		for _, path := range []string{"/events", "/login", "/style.css"} {
			code := s.do(session, path, nil, func(r *http.Request) { r.Host = host }).Code
			if ok && code != http.StatusOK || !ok && code != http.StatusMisdirectedRequest {
				t.Errorf("%s%s: status %d", host, path, code)
			}
		}
	}
}

func TestCrossOriginForms(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	session := s.byLink()
	form := url.Values{"do": {"drain"}, "id": {"f1"}, "token": {s.token()}}
	for _, path := range append(pagePaths, "/node", "/sessions/end", "/login", "/logout") {
		for _, h := range [][2]string{{"Origin", "http://other.example"}, {"Origin", "null"}, {"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}} {
			if w := s.do(session, path, form, func(r *http.Request) { r.Header.Set(h[0], h[1]) }); w.Code != http.StatusForbidden {
				t.Errorf("%s with %s: status %d", path, h, w.Code)
			}
		}
	}
	if s.changes.Load() > 0 || s.do(session, "/", nil).Code != http.StatusOK {
		t.Error("something was changed")
	}
}

func TestWhoMayLogIn(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	wrong := s.byPassword("root", "wrong")
	for _, user := range []string{"jane", "webmail", "boss@example.org", "phone", "nobody", "root*boss@example.org", "desk*webmail"} {
		if w := s.byPassword(user, "secret"); sessionOf(w) != "" || w.Code != wrong.Code || w.Body.String() != wrong.Body.String() {
			t.Errorf("%s: status %d, session %q; want the response to a wrong password", user, w.Code, sessionOf(w))
		}
	}
	for name, want := range map[string]bool{"root": true, "jane": false} {
		w := s.do("", "/login", url.Values{"certificate": {"1"}}, func(r *http.Request) {
			r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{Subject: pkix.Name{CommonName: name}}}}}
		})
		if (sessionOf(w) != "") != want {
			t.Errorf("certificate of %s: status %d", name, w.Code)
		}
	}
	if sessionOf(s.do("", "/login", url.Values{"certificate": {"1"}})) != "" {
		t.Error("logged in without a certificate")
	}
	for i := range 6 {
		s.byPassword("root", fmt.Sprint("guess", i))
	}
	if w := s.byPassword("root", "secret"); w.Code != http.StatusTooManyRequests {
		t.Errorf("after many wrong passwords: status %d", w.Code)
	}
}

func TestWhoMayAct(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		user            string
		actions, mayAct bool
	}{{"root", true, true}, {"root", false, false}, {"desk", true, false}} {
		s := newSite(t, c.actions)
		s.sessions = []admin.Session{{ID: "S", User: "jane"}}
		session := sessionOf(s.byPassword(c.user, "secret"))
		offered := false
		for _, path := range pagePaths {
			w := s.do(session, path, nil)
			if w.Code != http.StatusOK {
				t.Errorf("%+v: %s: status %d", c, path, w.Code)
			}
			offered = offered || strings.Contains(w.Body.String(), `"/sessions/end`) || strings.Contains(w.Body.String(), `"/node`)
		}
		for path, form := range actionForms {
			if code := s.do(session, path, form).Code; c.mayAct && code != http.StatusSeeOther || !c.mayAct && code != http.StatusForbidden {
				t.Errorf("%+v: %s: status %d", c, path, code)
			}
		}
		if offered != c.mayAct || (s.changes.Load() > 0) != c.mayAct {
			t.Errorf("%+v: offered %v, %d changes", c, offered, s.changes.Load())
		}
	}
}

func TestSessionFollowsAccount(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	session := sessionOf(s.byPassword("root", "secret"))
	s.users.down.Store(true)
	if act, view := s.do(session, "/node", actionForms["/node"]).Code, s.do(session, "/", nil).Code; act != http.StatusForbidden || view != http.StatusOK {
		t.Errorf("while the source is down: status %d to act, %d to view", act, view)
	}
	s.users.down.Store(false)
	s.users.Store("root", auth.Account{Name: "root"})
	if s.now = s.now.Add(recheckEvery + time.Second); s.do(session, "/", nil).Code != http.StatusUnauthorized {
		t.Error("a former administrator still has a session")
	}
}

func TestLockEndsSession(t *testing.T) {
	t.Parallel()
	for _, down := range []bool{false, true} {
		s := newSite(t, true)
		session := sessionOf(s.byPassword("root", "secret"))
		locking := auth.NewMechanisms(auth.Config{Source: s.users, Locked: func(user string) bool { return user == "root" }})
		s.cfg.Login = func() *auth.Mechanisms { return locking }
		s.users.down.Store(down)
		if code := s.do(session, "/", nil).Code; code != http.StatusUnauthorized {
			t.Errorf("source down %v: status %d", down, code)
		}
	}
}

func TestNewPasswordEndsSession(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	s.users.Store("root", auth.Account{Name: "root", Admin: true, PasswordID: 1})
	viewing, acting := sessionOf(s.byPassword("root", "secret")), sessionOf(s.byPassword("root", "secret"))
	if code := s.do(acting, "/node", actionForms["/node"]).Code; code != http.StatusSeeOther {
		t.Errorf("with the same password: status %d", code)
	}
	s.users.Store("root", auth.Account{Name: "root", Admin: true, PasswordID: 2})
	if code := s.do(acting, "/node", actionForms["/node"]).Code; code != http.StatusUnauthorized {
		t.Errorf("an action after the change: status %d", code)
	}
	if s.now = s.now.Add(recheckEvery + time.Second); s.do(viewing, "/", nil).Code != http.StatusUnauthorized {
		t.Error("the session has outlasted the password")
	}
}

func TestActionReturnsToOwnPagesOnly(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	for back, want := range map[string]string{"/user?name=jane": "/user?name=jane", "//other.example/sessions": "/sessions", "/\\other.example": "/sessions"} {
		if got := s.do(s.byLink(), "/sessions/end", url.Values{"id": {"S"}, "back": {back}}).Header().Get("Location"); got != want {
			t.Errorf("%s: redirected to %s", back, got)
		}
	}
}
