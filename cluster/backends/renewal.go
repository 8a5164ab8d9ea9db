package backends

import (
	"bytes"
	"crypto/x509"
	"slices"
	"time"

	"murder/cluster/admin"
)

// shortLifetime covers the 90 days of Let's Encrypt (letsencrypt.org/docs/faq).
const shortLifetime = 100 * 24 * time.Hour

// renewalFindings lets the leader warn of an outage that a timer on the backend would cause.
func (r *Registry) renewalFindings() (list []admin.Finding) {
	if !r.host.Member() || r.host.Leader() != r.host.ID {
		return nil
	}

	for b := range r.host.State().RegisteredBackends {
		if len(list) < maxServerFindings && refusesRenewal(b.Certificates) {
			list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "certificate", Subject: string(b.Name),
				Detail: "its registered certificate is short-lived, and a renewed one would be refused, " +
					"which stops its mail service",
				Diagnosis: admin.Diagnose("short-lived", "A renewed certificate of "+string(b.Name)+" would be refused",
					admin.Do("trust its CA instead").See("docs/guides/certificates.md#renew-a-backends-certificate").
						When("if it is renewed automatically"))})
		}
	}
	return list
}

// refusesRenewal reports whether a short-lived certificate is registered without its issuer.
func refusesRenewal(registered []string) bool {
	var certs []*x509.Certificate
	for _, der := range registered {
		if c, err := x509.ParseCertificate([]byte(der)); err == nil { // checked when it was stored
			certs = append(certs, c)
		}
	}

	return slices.ContainsFunc(certs, func(c *x509.Certificate) bool {
		isIssuer := func(ca *x509.Certificate) bool { return bytes.Equal(ca.RawSubject, c.RawIssuer) }
		return c.NotAfter.Sub(c.NotBefore) <= shortLifetime && !slices.ContainsFunc(certs, isIssuer)
	})
}
