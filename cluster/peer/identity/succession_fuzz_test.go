package identity

import (
	"crypto/x509"
	"testing"
	"time"

	"murder/test/kit/seed"
)

// An unauthenticated peer sends the successions. Each input byte adds one: a genuine link, or one that is forged.
func FuzzSuccessions(f *testing.F) {
	const count = 4
	var cas []*Authority
	for range count {
		cas = append(cas, must(NewAuthority("site", time.Now())))
	}
	keys, last := new(Keys), cas[count-1]
	keys.trusted.Store(&[]*x509.Certificate{cas[0].cert})
	peer := Member{Cluster: "site", Node: "c1", Role: Coordinator}
	chain := must(ParseCertificates(must(last.Issue(last.key.Public(), peer, time.Now()))))
	seed.Corpus(f, 60, "\x04\x09\x0e\x1c\x2c\x3c\x4c", "\x04\x09\x0e", "\x0e\x09\x04", "\x1c\x2c\x3c\x4c")

	f.Fuzz(func(t *testing.T, links []byte) {
		var successions []Succession
		trusted := [count]bool{true}
		for _, link := range links[:min(len(links), 20)] {
			from, to := link%count, link/count%count
			s := must(cas[from].Endorse(cas[to].cert))
			switch link / (count * count) {
			case 0:
				trusted[to] = trusted[to] || trusted[from]
			case 1: // signed by another CA
				s.Signature = must(cas[(from+1)%count].Endorse(cas[to].cert)).Signature
			case 2: // signed for another CA
				s.Signature = must(cas[from].Endorse(cas[(to+1)%count].cert)).Signature
			case 3:
				s.Signature = links
			default:
				s.Next = links
			}
			successions = append(successions, s)
		}

		if _, err := keys.IdentifyLater(chain, successions); (err == nil) != trusted[count-1] {
			t.Errorf("got %v, although the trusted CAs are %v", err, trusted)
		}
	})
}
