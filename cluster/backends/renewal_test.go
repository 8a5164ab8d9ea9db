package backends

import (
	"testing"

	"murder/internal/tlsconf/certtest"
)

func TestRefusesRenewal(t *testing.T) {
	const ninetyDays = 90 - 365 // test certificates were issued a year ago
	ca := certtest.Issue(t, nil, "ca", 900)
	short := string(certtest.Issue(t, ca, "be1", ninetyDays).Certificate[0])

	for name, c := range map[string]struct {
		registered []string
		want       bool
	}{
		"short-lived": {[]string{short}, true},
		"with its CA": {[]string{short, string(ca.Certificate[0])}, false},
		"long-lived":  {[]string{string(certtest.Issue(t, ca, "be1", 900).Certificate[0])}, false},
		"self-signed": {[]string{string(certtest.Issue(t, nil, "be1", ninetyDays).Certificate[0])}, false},
		"none":        {nil, false},
	} {
		if got := refusesRenewal(c.registered); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
