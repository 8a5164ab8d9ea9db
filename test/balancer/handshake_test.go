//go:build cyrus

package balancer

import (
	"crypto/tls"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/test/kit/wait"
)

func TestFailedHandshakesAreLogged(t *testing.T) {
	s := startSite(t)
	for port := range ports { // TCP health checks
		for _, from := range []int{balancer, phone} {
			c := s.dial(t, from, frontend1, port)
			check(t, c.tcp.CloseWrite())
			io.ReadAll(c.in)
		}
	}

	failures := 0
	dial := func(to, port int) *client {
		failures++
		return s.dial(t, phone+failures, to, port) // each address has a rate limit
	}
	fail := func(c *client, version uint16, cause string) {
		t.Helper()
		if tls.Client(c.tcp, &tls.Config{ServerName: "wrong.test", MinVersion: version, MaxVersion: version}).Handshake() == nil {
			t.Fatal("the handshake succeeded")
		}
		want := regexp.MustCompile(`INFO msg="TLS handshake failed".* peer=` + c.tcp.LocalAddr().String() + " .*" + cause)
		wait.Until(t, time.Minute, want.String(), func() bool { return want.MatchString(s.Logs(1000)) })
	}

	for version, cause := range map[uint16]string{tls.VersionTLS10: "unsupported versions", tls.VersionTLS12: "bad certificate"} {
		for _, port := range []int{993, 995, 563, 443} {
			fail(dial(balancer, port), version, cause)
		}
		fail(dial(frontend1, 143).do("a STARTTLS", "a OK"), version, cause)
		fail(dial(frontend1, 110).do("STLS", "+OK Begin"), version, cause)
		fail(dial(frontend1, 4190).do("STARTTLS", `OK "Begin`), version, cause)
		fail(dial(frontend1, 119).do("STARTTLS", "382"), version, cause)
		fail(dial(frontend1, 24).do("LHLO mta", "250 ").do("STARTTLS", "220"), version, cause)
	}
	for _, port := range []int{143, 110, 4190, 119, 80, 24} {
		fail(dial(frontend1, port), tls.VersionTLS13, "implicit TLS on a port without it")
	}

	logs := s.Logs(1000)
	if got := strings.Count(logs, "TLS handshake failed") + strings.Count(logs, "cannot determine the client"); got != failures {
		t.Errorf("%d lines for %d failures: health checks must be silent", got, failures)
	}
}
