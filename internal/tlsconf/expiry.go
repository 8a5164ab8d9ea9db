package tlsconf

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// warnBefore matches the alert MurderTLSCertificateExpires.
const warnBefore = 14 * 24 * time.Hour

// Expiry is the certificate of a chain that expires first. The zero value means that no date matters.
type Expiry struct {
	Subject string
	At      time.Time
	CA      bool // an issuer, not the server's or client's own certificate
}

func expiryOf(c *x509.Certificate, ca bool) Expiry {
	name := cmp.Or(c.Subject.CommonName, c.Subject.String())
	if name == "" && len(c.DNSNames) > 0 {
		name = c.DNSNames[0]
	}
	return Expiry{Subject: name, At: c.NotAfter, CA: ca}
}

// IsZero reports whether no date matters.
func (e Expiry) IsZero() bool { return e.At.IsZero() }

// Soon reports whether the certificate has expired, or will within 14 days.
func (e Expiry) Soon() bool { return !e.IsZero() && time.Until(e.At) < warnBefore }

// Expired reports whether the date has passed.
func (e Expiry) Expired() bool { return !e.IsZero() && time.Now().After(e.At) }

func (e Expiry) String() string {
	kind, when := "certificate", "expires within a day,"
	if e.CA {
		kind = "CA certificate"
	}
	switch days := int(time.Until(e.At).Hours()/24 + 0.5); {
	case e.Expired():
		when = "expired"
	case days > 1:
		when = fmt.Sprintf("expires in %d days,", days)
	case time.Until(e.At) > 24*time.Hour:
		when = "expires in 1 day,"
	}
	return fmt.Sprintf("the %s %.100q %s on %s", kind, e.Subject, when, e.At.UTC().Format("2006-01-02 15:04 MST"))
}

// Later returns the expiry of two alternatives, of which one is enough.
func Later(a, b Expiry) Expiry {
	if b.At.After(a.At) {
		return b
	}
	return a
}

// earlier returns the expiry of two certificates that are both needed.
func earlier(a, b Expiry) Expiry {
	if a.IsZero() || !b.IsZero() && b.At.Before(a.At) {
		return b
	}
	return a
}

// ofChains returns when the last of some verified chains becomes invalid. It ignores the first skip certificates of each.
func ofChains(chains [][]*x509.Certificate, skip int) (last Expiry) {
	for _, chain := range chains {
		var first Expiry
		for i := skip; i < len(chain); i++ {
			first = earlier(first, expiryOf(chain[i], i > 0))
		}
		last = Later(last, first)
	}
	return last
}

// presentedExpiry returns when peers stop accepting our own certificate. Their roots are unknown, so it follows the
// issuers among cas, and ignores those that are unrelated or have been reissued.
func presentedExpiry(leaf *x509.Certificate, cas []*x509.Certificate) Expiry {
	first := expiryOf(leaf, false)
	for _, ca := range issuers(leaf, cas) {
		first = earlier(first, expiryOf(ca, true))
	}
	if first.CA { // it may be a cross-signature above a root that clients trust directly
		if public, err := chainsTo(nil, append([]*x509.Certificate{leaf}, cas...)); err == nil {
			return Later(first, ofChains(public, 0))
		}
	}
	return first
}

// bundleExpiries returns the newest certificate of each CA, ordered by expiry.
func bundleExpiries(cas []*x509.Certificate) (list []Expiry) {
	newest := make(map[string]Expiry)
	for _, ca := range cas {
		newest[string(ca.RawSubject)] = Later(newest[string(ca.RawSubject)], expiryOf(ca, true))
	}
	for _, e := range newest {
		list = append(list, e)
	}
	slices.SortFunc(list, func(a, b Expiry) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Subject, b.Subject)) })
	return list
}
