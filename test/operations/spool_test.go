//go:build cyrus

package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
)

// awaitFailing waits until doctor reports a server as failing with all the texts. Without any, it must no longer do so.
func (s *site) awaitFailing(t *testing.T, n *server, limit time.Duration, texts ...string) {
	var findings []admin.Finding
	began := time.Now()
	reached := await(limit, func() bool {
		var err error
		findings, err = query[[]admin.Finding](s, "doctor")
		for _, f := range findings {
			if f.Subject == n.Server && f.Level == admin.LevelProblem && strings.HasPrefix(f.Detail, "is failing") {
				return len(texts) > 0 && containsAll(f.Detail+f.Next, texts)
			}
		}
		return err == nil && len(texts) == 0
	})
	if !reached {
		fail(unhealthy, fmt.Sprintf("want %q for %s, but doctor says %+v", texts, n.Name, findings))
	}
	t.Logf("%s, %s: reported after %.1f s", n.Name, s.spoolState(n), time.Since(began).Seconds())
}

func containsAll(text string, parts []string) bool {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return false
		}
	}
	return true
}

// mustRefuse runs a command that must fail and print a text.
func (s *site) mustRefuse(text string, args ...string) {
	out, messages, ok := s.operateWithOutput(args...)
	if ok || !strings.Contains(strings.Join(strings.Fields(out+messages), " "), text) {
		fail(unhealthy, fmt.Sprintf("want a failure with %q, got: %s%s", text, out, messages))
	}
}

// One deferred message is enough for a report.
func TestSpoolFaultsAreReported(t *testing.T) {
	t.Parallel()
	withPair(t, "separate", func(s *site) {
		backend, replica := s.server("be1"), s.server("be3")
		for _, state := range spoolStates {
			repair := spoolRepairs[cyrus.SpoolState(state)]
			s.inject(step{"spool", backend.Name, state})
			s.deliver(s.people["ann"], stepLimit)
			s.awaitFailing(t, backend, stepLimit, "Cyrus: ", repair)
			s.mustRefuse(repair, "backend", "check", backend.Server)
			s.repairHosts()
			s.awaitFailing(t, backend, stepLimit)

			s.inject(step{"spool", replica.Name, state})
			s.mustRefuse(repair, "backend", "switch-over", backend.Server)
			s.awaitFailing(t, replica, stepLimit, repair)
			s.repairHosts()
			s.awaitFailing(t, replica, stepLimit)
		}

		s.inject(step{"spool", backend.Name, "gone"})
		s.mustRefuse("murderctl backend fail-over", "backend", "switch-over", backend.Server)
		s.follow(s.advice)
		s.deliverAtLast(s.people["ann"])
		s.check()
	})
}

func TestIdleSiteReportsLostSpools(t *testing.T) {
	t.Parallel()
	bin := programs(t)
	defer reserveHosts(t)()

	o := withSite(bin, config{"hosts": "separate", "replicas": "1", "domains": "yes"}, func(s *site) {
		s.inject(step{"spool", "be2", "gone"})
		s.inject(step{"spool", "be3", "gone"})
		for _, name := range []string{"be2", "be3"} {
			s.awaitFailing(t, s.server(name), resumeLimit, "System I/O error", spoolRepairs[cyrus.SpoolGone])
		}
	})
	if o.failure != nil {
		t.Fatalf("%v\n\nwhat happened:\n%s", o.failure, o.account)
	}
}
