package checkup

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

func TestJudgeLogins(t *testing.T) {
	here, elsewhere := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.9")
	bound := func(server mbox.Server, refusal string, age time.Duration) Login {
		return Login{Peer: here, Identity: string(server), Known: true, Servers: []mbox.Server{server}, Refusal: refusal, Age: age}
	}
	unauthorized, fenced := bound("be1", "not authorized", 0), bound("be1", "fenced after a failover", 0)
	unauthorized.Unauthorized, fenced.Fenced = true, true
	for name, c := range map[string]struct {
		logins []Login
		status backendcheck.Status
		line   string
	}{
		"none":                                {nil, backendcheck.Skipped, ""},
		"a later success":                     {[]Login{bound("be1", "failed", time.Minute), bound("be1", "", time.Second)}, backendcheck.OK, ""},
		"another backend at the same address": {[]Login{bound("be1", "failed", time.Minute), bound("be2", "", time.Second)}, backendcheck.Problem, "mupdate_password"},
		"acting as another identity":          {[]Login{unauthorized}, backendcheck.Problem, "mupdate_username: be1"},
		"fenced":                              {[]Login{fenced}, backendcheck.Skipped, ""},
		"an unknown identity at its address":  {[]Login{{Peer: here, Identity: "typo", Refusal: "failed"}}, backendcheck.Problem, "mupdate_authname"},
		"a stranger":                          {[]Login{{Peer: elsewhere, Identity: "guess", Refusal: "failed"}}, backendcheck.Skipped, ""},
	} {
		if r := judgeLogins("be1", []netip.Addr{here}, c.logins); r.Status != c.status || !strings.Contains(r.Advice(), c.line) {
			t.Errorf("%s: %+v, want %s with %q", name, r, c.status, c.line)
		}
	}
}

func TestRightPasswordIsNotBlamedAtAnOlderNode(t *testing.T) {
	for _, refusal := range []string{"fenced after a failover", "not authorized"} {
		unmarked := []Login{{Identity: "be1", Known: true, Servers: []mbox.Server{"be1"}, Refusal: refusal}}
		logins := locateLogins(t.Context(), nil, fsm.Node{Role: fsm.RoleCoordinator}, unmarked)
		if r := judgeLogins("be1", nil, logins); !strings.Contains(r.Detail, refusal) || strings.Contains(r.Advice(), "mupdate_password") {
			t.Errorf("%s: %+v", refusal, r)
		}
	}
}
