//go:build cyrus

package moves

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/mailuser"
)

// A POP3 or ManageSieve session that stayed at the old server would write to a replica.
func (s *switchSite) testSessionsEnd(t *testing.T) {
	s.as(t, s.active, "cyrus", "CREATE user.kim")
	s.deliver(t, "kim", "kept", 250)
	open := func(service string, commands ...string) lineSession {
		t.Helper()
		c, err := dialLines(s.Addr("f1", service))
		noError(t, err)
		t.Cleanup(func() { c.Close() })
		if n := c.run(t, commands...); n < len(commands) {
			t.Fatalf("%s refused %q", service, commands[n])
		}
		return c
	}
	login := `AUTHENTICATE "PLAIN" "` + base64.StdEncoding.EncodeToString([]byte("\x00kim\x00labpass")) + `"`
	put := func(name string) string { return fmt.Sprintf("PUTSCRIPT %q {7+}\r\nkeep;\r\n", name) }
	open("sieve", "", login, put("before"), "LOGOUT") // see testFirstSieveSession
	pop, sieve := open("pop3", "", "USER kim", "PASS labpass", "DELE 1"), open("sieve", "", login)

	if status := s.finish(t, s.start(t)); !status.Switched {
		t.Fatalf("no switchover: %+v", status)
	}
	for want, c := range map[string]lineSession{"-ERR [SYS/TEMP]": pop, "BYE (TRYLATER)": sieve} {
		if status, _ := c.ask(""); !strings.HasPrefix(status, want) {
			t.Errorf("an open session got %q, want %s", status, want)
		}
	}
	if status, _ := open("pop3", "", "USER kim", "PASS labpass").ask("STAT"); !strings.HasPrefix(status, "+OK 1 ") {
		t.Errorf("STAT after a DELE without QUIT: %q", status)
	}
	open("sieve", "", login, put("after"), "LOGOUT")
	scripts, err := mailuser.User{Name: "kim"}.Sieve(s.active.Addr(cyrus.SievePort), "LISTSCRIPTS")
	noError(t, err)
	wantText(t, scripts, `"before"`)
	wantText(t, scripts, `"after"`)
}
