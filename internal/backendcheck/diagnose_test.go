package backendcheck

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"murder/internal/backend"
)

func TestOnlyTheReachedLimitIsNamed(t *testing.T) {
	for reply, want := range map[string]string{
		"NO Too many open connections (15 of 15 from f1 [192.0.2.1], 0 of 2 for murder)": "): maxlogins_per_host: 0",
		"-ERR Too many open connections (3 of 15 from [192.0.2.1], 2 of 2 for mover)":    "): maxlogins_per_user: 0",
	} {
		a := &attempt{service: backend.IMAP, stage: authenticating, err: errors.New(reply)}
		if r := (Target{}).diagnose(t.Context(), a, imapFacts{}); !strings.HasSuffix(r.Advice(), want) {
			t.Errorf("%s: %+v", reply, r)
		}
	}
}

func TestTimeoutOfAWorkingServiceNamesNoSetting(t *testing.T) {
	worked := Target{Worked: []backend.Service{backend.Sieve}}
	for at := connecting; at <= talking; at++ {
		a := &attempt{service: backend.Sieve, stage: at, err: os.ErrDeadlineExceeded, timedOut: true}
		if r := worked.diagnose(t.Context(), a, imapFacts{}); !r.Slow || r.Advice() != "" {
			t.Errorf("stage %d: %+v", at, r)
		}
	}

	// Implicit TLS would break the services that greet.
	a := &attempt{service: backend.Sieve, stage: greeting, err: os.ErrDeadlineExceeded, timedOut: true}
	for _, greeted := range []bool{false, true} {
		r := Target{}.diagnose(t.Context(), a, imapFacts{greeted: greeted})
		if strings.Contains(r.Advice(), `tls = "implicit"`) == greeted {
			t.Errorf("IMAP greets: %v: %+v", greeted, r)
		}
	}
}

func TestFirstFixForAServiceThatCannotBeReached(t *testing.T) {
	worked := Target{Worked: []backend.Service{backend.LMTP}}
	for _, c := range []struct {
		target Target
		err    error
		want   string // the file of the first fix
	}{
		{worked, syscall.ECONNREFUSED, Shell},
		{Target{}, syscall.ECONNREFUSED, CyrusConf},
		{worked, syscall.EHOSTUNREACH, ""},
		{Target{}, os.ErrDeadlineExceeded, ""},
	} {
		a := &attempt{service: backend.LMTP, stage: connecting, err: c.err, timedOut: os.IsTimeout(c.err)}
		r := c.target.diagnose(t.Context(), a, imapFacts{})
		if first := append(r.Fixes, Fix{})[0]; first.File != c.want {
			t.Errorf("%v, worked: %v: %+v", c.err, c.target.Worked, r)
		}
	}
}
