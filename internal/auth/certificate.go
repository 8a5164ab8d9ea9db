package auth

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"strings"
)

// CertificateName returns a function for Config.External: whom a verified client certificate belongs to, by the first
// of the fields that it has.
func CertificateName(fields ...string) func(*tls.ConnectionState) (string, error) {
	return func(state *tls.ConnectionState) (string, error) {
		if state == nil || len(state.VerifiedChains) == 0 {
			return "", errors.New("no verified client certificate")
		}
		for _, field := range fields {
			if name := certificateField(state.VerifiedChains[0][0], field); name != "" {
				return name, nil
			}
		}
		return "", fmt.Errorf("client certificate identifies no user: it has no %s", strings.Join(fields, ", "))
	}
}

var (
	uidAttribute   = asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 1} // RFC 4519 section 2.39
	alternateNames = asn1.ObjectIdentifier{2, 5, 29, 17}                    // RFC 5280 section 4.2.1.6
	principalName  = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 20, 2, 3} // Microsoft: szOID_NT_PRINCIPAL_NAME
)

func certificateField(cert *x509.Certificate, field string) string {
	switch field {
	case "email":
		if len(cert.EmailAddresses) > 0 {
			return cert.EmailAddresses[0]
		}
	case "cn":
		return cert.Subject.CommonName
	case "uid":
		for _, a := range cert.Subject.Names {
			if text, ok := a.Value.(string); ok && a.Type.Equal(uidAttribute) {
				return text
			}
		}
	case "upn":
		for _, e := range cert.Extensions {
			if e.Id.Equal(alternateNames) {
				return userPrincipal(e.Value)
			}
		}
	}
	return ""
}

// userPrincipal finds the name that Active Directory writes among the alternate names: an otherName, tag 0.
func userPrincipal(der []byte) string {
	var names []asn1.RawValue
	if _, err := asn1.Unmarshal(der, &names); err != nil {
		return ""
	}
	for _, n := range names {
		var other struct {
			Type  asn1.ObjectIdentifier
			Value string `asn1:"tag:0,explicit,utf8"`
		}
		if n.Class != asn1.ClassContextSpecific || n.Tag != 0 {
			continue
		}
		if _, err := asn1.UnmarshalWithParams(n.FullBytes, &other, "tag:0"); err == nil && other.Type.Equal(principalName) {
			return other.Value
		}
	}
	return ""
}
