package backends

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

var callCertificate = service.Method[probeQuery, []presented]{Name: "backend-certificate", Access: service.Coordinators, NotToAgents: true}

const (
	maxCertificates  = 8  // for one backend
	shortFingerprint = 11 // characters: the first four bytes
)

func fingerprint(der []byte) string {
	sum := sha256.Sum256(der)
	return strings.ReplaceAll(fmt.Sprintf("% X", sum[:]), " ", ":")
}

// NormalizeFingerprint returns a fingerprint, or a whole line of openssl x509 -fingerprint, as bare hexadecimal digits.
func NormalizeFingerprint(s string) string {
	s = strings.ToUpper(strings.TrimSpace(s[strings.LastIndex(s, "=")+1:]))
	return strings.NewReplacer("SHA256:", "", ":", "", " ", "").Replace(s)
}

// DescribeCertificate returns what an operator must see before trusting a certificate.
func DescribeCertificate(der []byte) (admin.BackendCertificate, error) {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return admin.BackendCertificate{}, invalid("the certificate cannot be read: %v", err)
	}
	return admin.BackendCertificate{Fingerprint: fingerprint(der), Subject: c.Subject.String(), Issuer: c.Issuer.String(), Expires: c.NotAfter, DER: der}, nil
}

func changeTrust(b *fsm.Backend, c admin.BackendChange) error {
	b.Certificates = slices.Clone(b.Certificates)
	for _, typed := range c.Distrust {
		prefix, before := NormalizeFingerprint(typed), len(b.Certificates)
		b.Certificates = slices.DeleteFunc(b.Certificates, func(der string) bool {
			return len(prefix) >= 8 && strings.HasPrefix(NormalizeFingerprint(fingerprint([]byte(der))), prefix)
		})
		if len(b.Certificates) == before {
			return invalid("%s has no trusted certificate %q: murderctl backend list -o wide shows their fingerprints", b.Name, typed)
		}
	}
	for _, der := range c.Trust {
		if _, err := DescribeCertificate(der); err != nil {
			return err
		}
		if !slices.Contains(b.Certificates, string(der)) {
			b.Certificates = append(b.Certificates, string(der))
		}
	}
	if len(b.Certificates) > maxCertificates {
		return invalid("a backend can have %d trusted certificates: remove old ones with --distrust", maxCertificates)
	}
	return nil
}

// presented is the certificate that one frontend gets from a backend.
type presented struct {
	Node  string `json:"node"`
	DER   []byte `json:"der"`
	Error string `json:"error"`
}

// certificate returns what the backend presents to the frontends, or to this node if there is none.
func (r *Registry) certificate(ctx context.Context, typed string) (cert admin.BackendCertificate, err error) {
	v, b, err := r.find(ctx, typed)
	if err != nil {
		return cert, err
	}
	seen := gatherProbes(ctx, r.host, callCertificate, probeQuery{query: query{b.Name, v.Index()}}, func(p presented) bool { return p.Error != "" })
	if len(seen) == 0 {
		seen = append(seen, r.fetch(ctx, b.Name))
	}
	for _, p := range seen {
		switch {
		case p.Error != "":
			return cert, outcome.Refuse("node %s gets no certificate from %s: %s", p.Node, b.Name, p.Error)
		case !slices.Equal(p.DER, seen[0].DER):
			return cert, outcome.Refuse("%s presents different certificates to %s and %s: check its address with murderctl backend list -o wide",
				b.Name, seen[0].Node, p.Node)
		}
	}
	return DescribeCertificate(seen[0].DER)
}

func (r *Registry) fetchForCoordinator(ctx context.Context, _ identity.Member, q probeQuery) ([]presented, error) {
	if r.openSet() == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, q.limit())
	defer cancel()
	if err := r.host.AwaitIndex(ctx, q.Index, service.CallTimeout); err != nil {
		return nil, err
	}
	return []presented{r.fetch(ctx, q.Server)}, nil
}

// fetch goes as far as the TLS handshake. The server is not verified, so it is sent no credentials.
func (r *Registry) fetch(ctx context.Context, name mbox.Server) presented {
	p, set := presented{Node: r.host.ID}, r.lookup(name)
	if set.TLS == backend.NoTLS {
		p.Error = "it connects without TLS; change that with murderctl backend set " + admin.ShellWord(name) + " --tls starttls"
		return p
	}
	set.Fenced, set.Unknown = false, false // a rebuilt or new backend must be trusted before it can be used
	if chain, err := set.Presented(ctx, name, backend.IMAP); err != nil {
		p.Error = err.Error()
	} else {
		p.DER = chain[0].Raw
	}
	return p
}
