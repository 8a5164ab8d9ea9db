package tlsconf

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"
)

// completeChain appends intermediate CAs to a certificate that has none. Sites that come from Cyrus rely on
// this: OpenSSL builds a missing chain from the CAs that verify clients (SSL_CTX_set_mode(3), SSL_MODE_NO_AUTO_CHAIN).
func completeChain(pair *tls.Certificate, cas []*x509.Certificate) {
	for _, ca := range issuers(pair.Leaf, cas) {
		if time.Now().After(ca.NotAfter) {
			return
		}
		pair.Certificate = append(pair.Certificate, ca.Raw)
	}
}

// issuers returns the path from a certificate towards its root. Of a CA that was reissued it takes the certificate that
// expires last.
func issuers(c *x509.Certificate, cas []*x509.Certificate) (path []*x509.Certificate) {
	cas = slices.SortedStableFunc(slices.Values(cas), func(a, b *x509.Certificate) int { return b.NotAfter.Compare(a.NotAfter) })
	for !selfIssued(c) {
		i := slices.IndexFunc(cas, func(ca *x509.Certificate) bool {
			return slices.Equal(ca.RawSubject, c.RawIssuer) && c.CheckSignatureFrom(ca) == nil
		})
		if i < 0 {
			break
		}
		c = cas[i]
		path, cas = append(path, c), slices.Delete(cas, i, i+1)
	}
	return path
}

func selfIssued(c *x509.Certificate) bool { return slices.Equal(c.RawSubject, c.RawIssuer) }
