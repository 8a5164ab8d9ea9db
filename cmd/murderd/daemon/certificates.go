package daemon

import (
	"crypto/tls"
	"errors"
	"time"

	"murder/cluster/admin"
	"murder/internal/config"
	"murder/internal/config/advice"
	"murder/internal/tlsconf"
)

const (
	certificateFilesEvery = 2 * time.Second
	certificatePeersEvery = 15 * time.Second // the inventory decides which of them are due
)

type certificates struct {
	tlsconf.Inventory
	server *tlsconf.Server // nil without a certificate
}

// openCertificates loads the files, and follows them until the process exits.
func (d *daemon) openCertificates() error {
	if c := &d.cfg.TLS; c.CertFile != "" {
		least, err := tlsconf.ParseVersion(c.MinVersion)
		if err != nil {
			return err
		}
		d.certs.server, err = tlsconf.Load(tlsconf.Config{
			CertFile: c.CertFile, KeyFile: c.KeyFile, ClientCAFile: c.ClientCAFile, RequireClientCert: c.RequireClientCert, MinVersion: least,
		})
		if err != nil {
			return err
		}
	}
	// The parts that cannot run without a file fail when they open it. A coordinator can still vote.
	if err := d.reloadCertificates(d.cfg); err != nil {
		d.log.Error("a certificate file cannot be loaded", "err", err)
	}
	go func() {
		for range time.Tick(certificateFilesEvery) {
			d.certs.Refresh(d.log)
		}
	}()
	go func() {
		for now := range time.Tick(certificatePeersEvery) {
			d.certs.Recheck(now)
		}
	}()
	return d.reg.Register(certificateMetric(d.listCertificates))
}

// checkCertificates reports why reloadCertificates would fail, and changes nothing. An expired certificate is no error: it
// must not keep other changes from being applied.
func checkCertificates(cfg *config.Config) error {
	if cfg.TLS.RequireClientCert && cfg.TLS.ClientCAFile == "" {
		return tlsconf.ErrNoClientCAs
	}
	return tlsconf.Check(advice.CertificateFiles(cfg))
}

// reloadCertificates loads and follows the files that cfg names. It does not turn TLS on or off.
func (d *daemon) reloadCertificates(cfg *config.Config) error {
	err := d.certs.Follow(advice.CertificateFiles(cfg))
	if c := &cfg.TLS; d.certs.server != nil && c.CertFile != "" {
		// Follow has reported it if these cannot be loaded.
		if files, failed := d.certs.Open(tlsconf.Paths{Cert: c.CertFile, Key: c.KeyFile, CA: c.ClientCAFile}); failed == nil {
			err = errors.Join(err, d.certs.server.Serve(files))
		}
	}
	return err
}

// tlsFor returns the TLS configuration of a protocol, nil without a certificate.
func (d *daemon) tlsFor(alpn ...string) *tls.Config {
	if d.certs.server == nil {
		return nil
	}
	return d.certs.server.TLS(alpn...)
}

func (d *daemon) describeCertificates(n *admin.NodeStatus) {
	if d.certs.server != nil {
		n.ClientCertExpires = d.certs.server.Expires()
	}
}
