package identity

import (
	"crypto/x509"
	"testing"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestSuccessions(t *testing.T) {
	newCA := func() *Authority { return must(NewAuthority("site", time.Now())) }
	chain := func(ca *Authority) []*x509.Certificate {
		return must(ParseCertificates(must(ca.Issue(ca.key.Public(), Member{Cluster: "site", Node: "c1", Role: Coordinator}, time.Now()))))
	}
	trusting := func(ca *Authority) *Keys {
		k := new(Keys)
		k.trusted.Store(&[]*x509.Certificate{ca.cert})
		return k
	}
	first, second, third, foreign := newCA(), newCA(), newCA(), newCA()
	history := []Succession{must(first.Endorse(second.cert)), must(second.Endorse(third.cert))}
	altered := history[0]
	altered.Next = foreign.cert.Raw

	for name, c := range map[string]struct {
		identify    func([]*x509.Certificate, []Succession) (Member, error)
		peer        *Authority
		successions []Succession
		want        bool
	}{
		"two rotations later":   {trusting(first).IdentifyLater, third, history, true},
		"a missing link":        {trusting(first).IdentifyLater, third, history[1:], false},
		"an altered link":       {trusting(first).IdentifyLater, foreign, []Succession{altered}, false},
		"a former coordinator":  {trusting(third).IdentifyLater, second, history, false},
		"two rotations earlier": {trusting(third).IdentifyEarlier, first, history, true},
		"another cluster":       {trusting(third).IdentifyEarlier, foreign, history, false},
	} {
		if _, err := c.identify(chain(c.peer), c.successions); (err == nil) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
