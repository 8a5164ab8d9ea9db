package http

import (
	"net/http"
	"strconv"
	"testing"
)

func TestPasswordIsSentUntilTheConnectionIsLoggedIn(t *testing.T) {
	s := newSite(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Got-Authorization"] = r.Header["Authorization"]
		w.Header()["Got-Authorize-As"] = r.Header["Authorize-As"]
		status, _ := strconv.Atoi(r.URL.RawQuery)
		w.WriteHeader(status)
	})
	c, password := s.dial(), []string{basic("murder", "labpass")}
	for _, step := range []struct {
		status       int
		header, user string
		password     []string
	}{
		{404, alice, "alice", password},
		{207, alice, "alice", password},
		{200, carol, "carol", nil},
		{403, alice, "alice", nil},
		{200, carol, "carol", password},
	} {
		got := c.ask(step.status, "GET /dav/?"+strconv.Itoa(step.status), step.header)
		got.has(t, "Got-Authorize-As", step.user)
		got.has(t, "Got-Authorization", step.password...)
	}
	if n := s.conns.Load(); n != 1 {
		t.Errorf("%d backend connections, want 1", n)
	}
}

func TestBackendLogin(t *testing.T) {
	var login backendLogin
	first, _ := login.begin("old")
	login.begin("old") // the transport reused the connection, and this request is refused
	login.succeed(first)
	third, loggedIn := login.begin("old")
	if loggedIn {
		t.Error("a late report of an earlier success counts")
	}
	login.succeed(third)
	if _, loggedIn := login.begin("new"); loggedIn {
		t.Error("a changed password is not sent")
	}
}
