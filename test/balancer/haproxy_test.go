//go:build cyrus

package balancer

import (
	"encoding/base64"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/internal/config"
	"murder/test/cyrus"
	"murder/test/kit/wait"
)

func TestShippedFileFitsTheDefaults(t *testing.T) {
	cyrus.Require(t, "haproxy")
	if out, err := exec.Command("haproxy", "-c", "-dW", "-f", shipped).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	text, err := os.ReadFile(shipped)
	check(t, err)
	setting := func(name string) time.Duration {
		match := regexp.MustCompile(`(?m)^ +` + name + ` (\S+)$`).FindSubmatch(text)
		if match == nil {
			t.Fatalf("%s is not set", name)
		}
		d, err := time.ParseDuration(string(match[1]))
		check(t, err)
		return d
	}

	c := config.Default(config.Frontend)
	timeout := min(setting("timeout client"), setting("timeout server"))
	for _, ours := range []config.Duration{c.IMAP.IdleTimeout, c.POP3.IdleTimeout, c.Sieve.IdleTimeout, c.NNTP.IdleTimeout, c.HTTP.IdleTimeout, c.LMTP.HandlingTimeout} {
		if timeout <= ours.Duration {
			t.Errorf("HAProxy disconnects after %s, but murderd allows %s", timeout, ours)
		}
	}
	if setting("clitcpka-idle") != c.Keepalive.Idle.Duration || setting("clitcpka-intvl") != c.Keepalive.Interval.Duration {
		t.Errorf("HAProxy's keepalive differs from %+v", c.Keepalive)
	}
}

func TestHAProxy(t *testing.T) {
	s := startSite(t)

	t.Run("every port works, with the client's address", func(t *testing.T) {
		dial := func(port int) *client { return s.dial(t, phone, balancer, port) }
		plain := base64.StdEncoding.EncodeToString([]byte("\x00jane\x00labpass"))

		idler := s.idle(t, balancer)
		s.deliver(t)
		idler.do("", "* 1 EXISTS")
		dial(143).do("a STARTTLS", "a OK").startTLS().do("b LOGIN jane labpass", "b OK")
		dial(110).do("", "+OK").do("STLS", "+OK").startTLS().do("QUIT", "+OK")
		dial(995).startTLS().do("", "+OK").do("AUTH PLAIN "+plain, "+OK").do("STAT", "+OK 1 ")
		dial(4190).do("", "OK").do("STARTTLS", "OK").startTLS().do("", "OK").do(`AUTHENTICATE "PLAIN" "`+plain+`"`, "OK")
		dial(563).startTLS().do("QUIT", "205")
		dial(443).startTLS().do("PROPFIND /dav/calendars/ HTTP/1.1\r\nHost: mail\r\n", "HTTP/1.1 401")

		nodes := map[string]bool{}
		for _, session := range s.sessions(t) {
			nodes[session.Node] = true
			if !strings.HasPrefix(session.Peer, s.net.Host(phone)+":") {
				t.Errorf("%s session from %s", session.Protocol, session.Peer)
			}
		}
		if len(nodes) != 2 {
			t.Errorf("sessions are only on %v", nodes)
		}

		out, err := s.Murderctl(t.Context(), "c1", "session", "kick", "--user", "Jane")
		if err != nil || !strings.Contains(string(out), "4 sessions") {
			t.Fatalf("kick: %s, %v", out, err)
		}
		idler.do("", "* BYE")
		wait.Until(t, time.Minute, "all sessions to close", func() bool { return len(s.sessions(t)) == 0 })
	})

	t.Run("a hung frontend is avoided, and keeps its sessions", func(t *testing.T) {
		idlers := []*client{s.idle(t, balancer), s.idle(t, balancer)}
		check(t, s.Pause("f1"))
		defer s.Resume("f1")
		s.awaitServer(t, "frontend1", "DOWN")
		s.idle(t, balancer)
		s.idle(t, balancer)

		check(t, s.Resume("f1"))
		s.awaitServer(t, "frontend1", "UP,")
		for _, c := range idlers {
			c.do("DONE", "c OK")
		}
	})

	t.Run("a crashed frontend fails no new connection", func(t *testing.T) {
		check(t, s.Kill("f1"))
		for range 4 {
			s.idle(t, balancer)
		}
		check(t, s.Start("f1"))
		s.awaitServer(t, "frontend1", "UP,")
	})

	t.Run("a drained frontend is avoided", func(t *testing.T) {
		_, err := s.Murderctl(t.Context(), "c1", "node", "drain", "f2")
		check(t, err)
		s.awaitServer(t, "frontend2", "DOWN,.*L7STS,503")
		s.idle(t, balancer)
		s.deliver(t)
	})
}
