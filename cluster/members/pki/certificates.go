package pki

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

// fetchAuthority gets the key of the cluster's authority from another coordinator, so that this one
// can take in nodes when it leads.
func (m *Manager) fetchAuthority(ctx context.Context, keys *identity.Keys) {
	ca, err := m.askAuthority(ctx, authorityRequest{}, keys.Trusted()...)
	if err == nil {
		err = identity.WriteAuthorities(m.node.DataDir, ca)
	}
	if err != nil {
		m.host.Log.Debug("cannot fetch the CA key", "err", err)
		return
	}
	m.ca.Store(ca)
}

type authorityRequest struct {
	// Authority is the hash of the one that is wanted, empty for the one in use.
	Authority string `json:"authority,omitempty"`
}

type authorityAnswer struct {
	Key []byte `json:"key"`
}

// askAuthority asks the other coordinators for the key that belongs to one of these certificates.
func (m *Manager) askAuthority(ctx context.Context, req authorityRequest, certs ...*x509.Certificate) (ca *identity.Authority, err error) {
	err = outcome.NotProposed("there is no other coordinator")
	for rec := range m.host.State().Nodes {
		if rec.Role != fsm.RoleCoordinator || rec.ID == m.host.ID {
			continue
		}
		var answer authorityAnswer
		asking, cancel := context.WithTimeout(ctx, service.CallTimeout)
		answer, err = callAuthority.Call(asking, m.host, rec, req)
		cancel()
		if err == nil {
			ca, err = identity.FindAuthority(answer.Key, certs...)
		}
		if err == nil {
			return ca, nil
		}
	}
	return nil, err
}

type renewRequest struct {
	PublicKey []byte `json:"public_key"` // PKIX
}

type renewAnswer struct {
	Certificate []byte `json:"certificate"`
}

// How long a node waits that would renew a certificate which has only just been made, for by its clock it is old, or that can get
// none which is valid by its clock.
const (
	renewAgain    = time.Hour
	untimelyPause = time.Minute
)

// renewCertificate replaces the node's certificate when two thirds of its life are over, or if that has not begun.
func (m *Manager) renewCertificate(ctx context.Context, keys *identity.Keys) {
	leaf, now := keys.Certificate(), m.host.Now()
	if !now.Before(leaf.NotBefore) && now.Before(leaf.NotBefore.Add(leaf.NotAfter.Sub(leaf.NotBefore)*2/3)) {
		m.untimely.Store(nil)
		return
	}
	if time.Now().Before(m.renewAt) {
		return
	}
	cert, err := m.requestCertificate(ctx, keys, leaf.RawSubjectPublicKeyInfo, nil) // the key is pinned, so it stays
	if err == nil {
		err = keys.Renew(cert)
	}
	if err != nil {
		if errors.As(err, new(*untimelyError)) {
			m.renewAt = time.Now().Add(untimelyPause)
		}
		m.host.Log.Warn("renewing the certificate failed", "err", err, "expires", leaf.NotAfter)
		return
	}
	m.renewAt = time.Now().Add(renewAgain)
	m.host.Log.Info("certificate renewed", "expires", keys.Certificate().NotAfter)
}

// requestCertificate asks the other coordinators to certify a public key, by a certain authority if that matters,
// one after the other, and takes the first that is valid now by this
// node's clock: a coordinator whose clock is wrong, the leader's too, makes some that are not. Nobody makes his own unless he is
// the only one: what others would think of it he cannot tell.
func (m *Manager) requestCertificate(ctx context.Context, keys *identity.Keys, pub []byte,
	by *x509.Certificate) (cert []byte, err error) {
	defer func() {
		m.untimely.Store(nil)
		if late := new(untimelyError); errors.As(err, &late) {
			m.untimely.Store(late)
		}
	}()
	alone := keys.Self.Role == identity.Coordinator
	err = outcome.NotProposed("no coordinator is known")
	for rec := range m.host.State().Nodes {
		if rec.Role != fsm.RoleCoordinator || rec.ID == m.host.ID {
			continue
		}
		alone = false
		var answer renewAnswer
		asking, cancel := context.WithTimeout(ctx, service.CallTimeout)
		answer, err = callRenew.Call(asking, m.host, rec, renewRequest{pub})
		cancel()
		if err == nil {
			err = judge(answer.Certificate, rec.ID, by, m.host.Now())
		}
		if err == nil {
			return answer.Certificate, nil
		}
	}
	if alone {
		answer, err := m.issueRenewal(ctx, keys.Self, renewRequest{pub})
		return answer.Certificate, err
	}
	return nil, err
}

// judge returns why a certificate that another node has made is not taken. By, if not nil, is the authority that it must be of.
func judge(certPEM []byte, from string, by *x509.Certificate, now time.Time) error {
	certs, err := identity.ParseCertificates(certPEM)
	if err != nil {
		return err
	}
	first, last := certs[0].NotBefore, certs[0].NotAfter
	switch {
	case by != nil && certs[0].CheckSignatureFrom(by) != nil:
		return fmt.Errorf("node %s does not use the new CA yet", from)
	case now.Before(first), now.After(last):
		return &untimelyError{fmt.Sprintf("node %s issues certificates that are valid from %s to %s, but the time here is %s: this node keeps its current certificate",
			from, first.UTC().Format(time.RFC3339), last.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))}
	}
	return nil
}

// untimelyError says that the clocks of two nodes differ by more than certificates allow.
type untimelyError struct{ text string }

func (e *untimelyError) Error() string { return e.text }

func (m *Manager) issueRenewal(_ context.Context, peer identity.Member, req renewRequest) (renewAnswer, error) {
	ca := m.ca.Load()
	if ca == nil {
		return renewAnswer{}, outcome.NotProposed("node %s does not have the CA key yet", m.host.ID)
	}
	pub, err := x509.ParsePKIXPublicKey(req.PublicKey)
	if err != nil {
		return renewAnswer{}, outcome.Refuse("public key: %v", err)
	}
	cert, err := ca.Issue(pub, peer, m.host.Now())
	return renewAnswer{cert}, err
}
