package tlsconf

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

// completeChain appends the intermediate CAs in file to a certificate that has none. Sites that come from Cyrus rely on
// this: OpenSSL builds a missing chain from the CAs that verify clients (SSL_CTX_set_mode(3), SSL_MODE_NO_AUTO_CHAIN).
func completeChain(pair *tls.Certificate, file string) error {
	if len(pair.Certificate) > 1 {
		return nil
	}
	text, err := readPEM(file)
	if err != nil {
		return fmt.Errorf("loading intermediate CAs: %w", err)
	}
	var cas []*x509.Certificate
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		ca, err := x509.ParseCertificate(block.Bytes)
		if err == nil && !bytes.Equal(ca.RawSubject, ca.RawIssuer) && time.Now().Before(ca.NotAfter) {
			cas = append(cas, ca)
		}
	}
	for last := pair.Leaf; ; {
		i := slices.IndexFunc(cas, func(ca *x509.Certificate) bool {
			return bytes.Equal(ca.RawSubject, last.RawIssuer) && last.CheckSignatureFrom(ca) == nil
		})
		if i < 0 {
			return nil
		}
		last = cas[i]
		pair.Certificate, cas = append(pair.Certificate, last.Raw), slices.Delete(cas, i, i+1)
	}
}
