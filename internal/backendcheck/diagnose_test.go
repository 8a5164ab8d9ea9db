package backendcheck

import (
	"os"
	"strings"
	"testing"

	"murder/internal/backend"
)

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
