package checkup

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

func TestJudgeLogins(t *testing.T) {
	here, elsewhere := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.9")
	bound := func(server mbox.Server, refusal string, age time.Duration) Login {
		return Login{Peer: here, Identity: string(server), Known: true, Servers: []mbox.Server{server}, Refusal: refusal, Age: age}
	}
	for name, c := range map[string]struct {
		logins []Login
		status backendcheck.Status
		line   string
	}{
		"none":                                {nil, backendcheck.Skipped, ""},
		"a later success":                     {[]Login{bound("be1", "failed", time.Minute), bound("be1", "", time.Second)}, backendcheck.OK, ""},
		"another backend at the same address": {[]Login{bound("be1", "failed", time.Minute), bound("be2", "", time.Second)}, backendcheck.Problem, "mupdate_password"},
		"acting as another identity":          {[]Login{bound("be1", "not authorized", 0)}, backendcheck.Problem, "mupdate_username: be1"},
		"an unknown identity at its address":  {[]Login{{Peer: here, Identity: "typo", Refusal: "failed"}}, backendcheck.Problem, "mupdate_authname"},
		"a stranger":                          {[]Login{{Peer: elsewhere, Identity: "guess", Refusal: "failed"}}, backendcheck.Skipped, ""},
	} {
		if r := judgeLogins("be1", []netip.Addr{here}, c.logins); r.Status != c.status || !strings.Contains(r.Advice(), c.line) {
			t.Errorf("%s: %+v, want %s with %q", name, r, c.status, c.line)
		}
	}
}
