package backendcheck

import (
	"errors"
	"os"
	"strings"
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
