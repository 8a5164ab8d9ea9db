//go:build cyrus

package operations

import (
	"strings"
	"testing"
)

// Both servers of a pair greet after five seconds.
func TestSlowServers(t *testing.T) {
	t.Parallel()
	const backend, replica = "be1.rig.test", "be3.rig.test"
	succeed := func(s *site, args ...string) {
		if _, messages, ok := s.operateWithOutput(args...); !ok {
			fail(stopped, strings.Join(args, " ")+": "+messages)
		}
	}

	for name, c := range map[string]struct {
		run  func(*site)
		home string
	}{
		"failover": {home: replica, run: func(s *site) {
			_, messages, _ := s.operateWithOutput("backend", "fail-over", backend, "--is-off", "--force", "--yes")
			if !strings.Contains(messages, "so it is not off") {
				fail(unhealthy, "a slow server passes as off: "+messages)
			}
			s.kill(s.server("be1"))
			succeed(s, "backend", "fail-over", backend, "--is-off", "--yes")
		}},
		"switchover": {home: replica, run: func(s *site) { succeed(s, "backend", "switch-over", backend, "--now", "--yes") }},
		"move": {home: "be2.rig.test", run: func(s *site) {
			s.inject(step{"slow", "be2"})
			succeed(s, "backend", "check", backend)
			succeed(s, "backend", "set", backend, "--fetch-certificate", "--yes")
			succeed(s, "move", "user", "dan", "--to", "be2.rig.test", "--yes")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withPair(t, "separate", func(s *site) {
				s.commandLimit = 5 * finalLimit
				s.mustCreate("user.dan " + backend + "!default")
				s.inject(step{"slow", "be1"})
				s.inject(step{"slow", "be3"})
				s.awaitReplica(s.server("be1"))

				c.run(s)
				if got := s.records()["user.dan"]; got != (record{"active", c.home}) {
					fail(hidden, "user.dan is "+got.state+" on "+got.server)
				}
				s.checkDisks()
			})
		})
	}
}
