package checkup

import (
	"testing"

	"murder/internal/backendcheck"
)

// A backend that restarts during a test fails some check once. That is not reported, whatever else is known about it.
func TestNewProblemsNeedConfirmation(t *testing.T) {
	type results = []backendcheck.Result
	notice, imap, lmtp := backendcheck.Result{Check: "sieve", Optional: true}, backendcheck.Result{Check: "imap"}, backendcheck.Result{Check: "lmtp"}
	for name, c := range map[string]struct {
		before watched
		found  results
		want   int
	}{
		"the first problem":          {watched{}, results{imap}, 1},
		"in addition to a notice":    {watched{problems: results{notice}}, results{imap, notice}, 1},
		"another one than before":    {watched{suspects: results{imap}}, results{lmtp}, 1},
		"the same one a second time": {watched{problems: results{notice}, suspects: results{imap}}, results{imap, notice}, 0},
	} {
		if got := c.before.unconfirmed(c.found); len(got) != c.want {
			t.Errorf("%s: unconfirmed: %+v", name, got)
		}
	}
}
