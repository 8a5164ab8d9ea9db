package daemon

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
	"murder/internal/tlsconf"
)

// The uses of certificates that no configuration key names.
const (
	useBackend   = "backend"
	useNode      = "node"
	useClusterCA = "cluster_ca"
)

// listCertificates returns all that this node presents or depends on.
func (d *daemon) listCertificates() []tlsconf.Entry {
	list := d.siteCertificates()
	for use, name := range map[string]string{useNode: identity.CertFile, useClusterCA: identity.CAFile} {
		file := filepath.Join(d.cfg.Node.DataDir, name)
		if f, err := tlsconf.Open(tlsconf.Paths{CA: file}); err == nil { // they are missing until the node has joined
			list = append(list, tlsconf.Entry{Use: use, Name: file, Expiry: f.Expiry()})
		}
	}
	return list
}

// siteCertificates returns those that the site must renew. Package operator has the findings about the cluster's own.
func (d *daemon) siteCertificates() []tlsconf.Entry {
	list := slices.DeleteFunc(d.certs.List(), func(e tlsconf.Entry) bool {
		return e.Err == nil && strings.HasPrefix(e.Use, "migration") && !d.needsOldMaster()
	})
	if d.serving.Load() { // before that, d.node may not be set
		backends := d.node.Backends().Health.Certificates()
		for _, server := range slices.Sorted(maps.Keys(backends)) {
			list = append(list, tlsconf.Entry{Use: useBackend, Name: string(server), Expiry: backends[server], Peer: true})
		}
	}
	return list
}

func (d *daemon) certificateFindings() (findings []admin.Finding) {
	list := d.siteCertificates()
	for _, e := range list {
		f := admin.Finding{Level: admin.LevelProblem, Kind: "certificate", Subject: e.Name, Detail: fmt.Sprintf("%s: %v", e.Use, e.Expiry),
			Diagnosis: admin.Diagnose("expiring", "A certificate needs attention ("+e.Name+")",
				admin.Do("renew it; it is reloaded when the file changes"))}
		switch {
		case e.Err != nil:
			f.Detail = fmt.Sprintf("%s: the files on disk are invalid, so any earlier ones stay in use, and the next start may fail: %v", e.Use, e.Err)
			f.Diagnosis = admin.Diagnose("invalid", f.Title,
				admin.Do("correct the files, and make them readable for murderd's user; loading is retried automatically"))
		case !e.Soon(), slices.ContainsFunc(list, func(other tlsconf.Entry) bool { return covers(other, e) }):
			continue
		case e.Spare:
			f.Level = admin.LevelNotice
			f.Diagnosis = admin.Diagnose("unused-ca", f.Title,
				admin.Do("no connection is known to need this CA; if one does, add its successor to the file"))
		case e.Use == useBackend:
			f.Diagnosis = admin.Diagnose("backend-expiring", f.Title,
				admin.Do(backendcheck.RenewalAdvice(mbox.Server(e.Name))))
		case e.Peer:
			f.Diagnosis = admin.Diagnose("peer-expiring", f.Title,
				admin.Do("renew that server's certificate with its chain; if it gets a new CA, trust that on this node first"))
		}
		if e.Expired() {
			f.Urgency = admin.UrgencyNow
		}
		findings = append(findings, f)
	}
	return findings
}

// covers reports whether the finding about a makes that about b redundant. A CA that all backends share is one finding.
func covers(a, b tlsconf.Entry) bool {
	return a.Subject == b.Subject && a.At.Equal(b.At) && !a.Spare && (b.Spare || b.Peer && b.CA && strings.HasSuffix(a.Use, ".ca_file"))
}

var certificateExpiry = prometheus.NewDesc("murder_tls_certificate_expiry_seconds",
	"Unix time at which a certificate chain that this node presents or depends on expires. The name is a file or a server.", []string{"use", "name"}, nil)

type certificateMetric func() []tlsconf.Entry

func (certificateMetric) Describe(ch chan<- *prometheus.Desc) { ch <- certificateExpiry }

func (list certificateMetric) Collect(ch chan<- prometheus.Metric) {
	for _, e := range list() {
		if !e.IsZero() && !e.Spare {
			ch <- prometheus.MustNewConstMetric(certificateExpiry, prometheus.GaugeValue, float64(e.At.Unix()), e.Use, strings.ToValidUTF8(e.Name, "?"))
		}
	}
}
