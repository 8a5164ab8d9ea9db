package identity

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// newMember returns the keys of a node that leader, unless nil, has endorsed at a position.
func newMember(t *testing.T, ca *Authority, id string, role Role, leader *Keys, at Position) *Keys {
	t.Helper()
	k := &Keys{Self: Member{Cluster: "site", Node: id, Role: role}, now: time.Now}
	k.trusted.Store(&[]*x509.Certificate{ca.cert})
	key, keyPEM, err := NewNodeKey()
	if err != nil {
		t.Fatal(err)
	}
	cert := must(ca.Issue(key.Public(), k.Self, time.Now()))
	if leader != nil {
		cert = append(cert, must(leader.EndorseKey(key.Public(), k.Self, at))...)
	}
	k.cert.Store(must(k.parse(JoinPair(cert, keyPEM))))
	return k
}

func chainOf(k *Keys) []*x509.Certificate {
	return must(x509.ParseCertificates(slices.Concat(k.cert.Load().Certificate...)))
}

func pinOf(k *Keys) Pin {
	return Pin{Role: k.Self.Role, Keys: []string{KeyHash(k.Certificate().RawSubjectPublicKeyInfo)}}
}

func TestPinsAndEndorsements(t *testing.T) {
	ca := must(NewAuthority("site", time.Now()))
	before, now, later := Position{1, 50}, Position{1, 100}, Position{1, 150}
	coordinator := func(id string, leader *Keys, at Position) *Keys {
		return newMember(t, ca, id, Coordinator, leader, at)
	}
	recertified := func(k *Keys, id string, role Role) []*x509.Certificate {
		cert := must(ca.Issue(k.Certificate().PublicKey, Member{Cluster: "site", Node: id, Role: role}, time.Now()))
		return append(must(ParseCertificates(cert)), chainOf(k)[1:]...)
	}

	c1, otherC1 := coordinator("c1", nil, before), coordinator("c1", nil, before)
	removed, c3 := coordinator("c2", c1, before), coordinator("c3", c1, later)
	f1, f2 := newMember(t, ca, "f1", Frontend, c1, before), newMember(t, ca, "f2", Frontend, c1, later)
	members := map[string]Pin{"c1": pinOf(c1), "f1": pinOf(f1), "old": {Role: Agent}}
	f1.roster.Store(&Roster{At: now, Members: members})

	renewed := coordinator("c4", c1, later)
	renewed.dir = t.TempDir()
	if err := renewed.Renew(must(ca.Issue(renewed.Certificate().PublicKey, renewed.Self, time.Now()))); err != nil {
		t.Fatal(err)
	}
	distant := c1
	for range maxEndorsements - 1 {
		distant = coordinator("c4", distant, later)
	}

	for name, c := range map[string]struct {
		chain []*x509.Certificate
		want  bool
	}{
		"pinned":                  {chainOf(c1), true},
		"not pinned yet":          {chainOf(newMember(t, ca, "old", Agent, nil, before)), true},
		"joined later":            {chainOf(c3), true},
		"joined later, renewed":   {chainOf(renewed), true},
		"replaced later":          {chainOf(coordinator("c1", c3, later)), true},
		"joined after a recovery": {chainOf(coordinator("c4", c1, Position{2, 1})), true},
		"the longest chain":       {chainOf(distant), true},

		"too long a chain":              {chainOf(coordinator("c4", distant, later)), false},
		"another key":                   {chainOf(otherC1), false},
		"unknown":                       {chainOf(coordinator("c4", nil, later)), false},
		"removed":                       {chainOf(removed), false},
		"endorsed at the same position": {chainOf(coordinator("c4", c1, now)), false},
		"lost in a recovery":            {chainOf(coordinator("c4", c1, Position{0, 900})), false},
		"endorsed by a removed node":    {chainOf(coordinator("c4", removed, later)), false},
		"endorsed by another key":       {chainOf(coordinator("c4", otherC1, later)), false},
		"endorsed by a frontend":        {chainOf(coordinator("c4", f1, later)), false},
		"a wrong signature":             {append(chainOf(coordinator("c4", otherC1, later))[:2], c1.Certificate()), false},
		"another key's endorsements":    {append(chainOf(coordinator("c3", nil, later))[:1], chainOf(c3)[1:]...), false},
		"another ID's endorsements":     {recertified(c3, "c1", Coordinator), false},
		"pinned for another role":       {recertified(f1, "f1", Coordinator), false},
		"endorsed for another role":     {recertified(f2, "f2", Coordinator), false},
		"not pinned, in another role":   {chainOf(coordinator("old", nil, later)), false},
	} {
		if _, err := f1.Verify(c.chain); (err == nil) != c.want {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := f1.IdentifyLater(c.chain, nil); (err == nil) != c.want {
			t.Errorf("%s, in the removal protocol: %v", name, err)
		}
	}

	next := must(NewAuthority("site", time.Now()))
	chain := chainOf(newMember(t, next, "c1", Coordinator, nil, later))
	if _, err := f1.IdentifyLater(chain, []Succession{must(ca.Endorse(next.cert))}); err == nil {
		t.Error("a succession was accepted in place of the pinned key")
	}
}

func TestCorruptRoster(t *testing.T) {
	dir := t.TempDir()
	for _, text := range []string{"", "{}", "null", `{"members":{"c1":`} {
		if err := os.WriteFile(filepath.Join(dir, rosterFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := readRoster(dir); err == nil || !strings.Contains(err.Error(), "from another node") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
