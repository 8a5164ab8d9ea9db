//go:build !cyrus

package moves

import (
	"testing"

	"murder/internal/mbox"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
)

func TestPlansOnDemoBackends(t *testing.T) {
	t.Parallel()
	testPlans(t, func(t *testing.T, logins []string) *drainSite {
		args := []string{"--demo-backends", "3"}
		for _, name := range logins {
			args = append(args, "--user", name+":labpass")
		}
		s := newDrainSite(t, harness.Options{Args: args})
		s.servers = []mbox.Server{"b1", "b2", "b3"}
		for _, server := range s.servers {
			s.backends[server] = mailuser.Backend{IMAP: s.Addr(string(server), "imap")}
		}
		return s
	})
}
