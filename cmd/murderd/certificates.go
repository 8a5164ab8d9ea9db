package main

import (
	"crypto/tls"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/internal/config"
	"murder/internal/tlsconf"
)

const certificateWarning = 14 * 24 * time.Hour

type certificates struct {
	server *tlsconf.Server // nil without a certificate
}

// tlsFor returns the TLS configuration of a protocol, nil without a certificate.
func (d *daemon) tlsFor(alpn ...string) *tls.Config {
	if d.certs.server == nil {
		return nil
	}
	return d.certs.server.TLS(alpn...)
}

func (d *daemon) reloadCertificates(*config.Config) error {
	if d.certs.server == nil {
		return nil
	}
	return d.certs.server.Reload()
}

func (d *daemon) describeCertificates(n *admin.NodeStatus) {
	if d.certs.server != nil {
		n.ClientCertExpires = d.certs.server.Expires()
	}
}

func (d *daemon) certificateFindings() []admin.Finding {
	if d.certs.server == nil {
		return nil
	}
	left := time.Until(d.certs.server.Expires())
	if left >= certificateWarning {
		return nil
	}
	return []admin.Finding{{Level: admin.LevelProblem, Kind: "certificate", Subject: d.cfg.TLS.CertFile, Next: "renew it; it is reloaded when the file changes",
		Detail: fmt.Sprintf("the TLS certificate for clients expires in %d days", int(left.Hours()/24))}}
}
