package pki

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"murder/cluster/peer/identity"
)

// follow takes the step that the cluster is at, if this node has not taken it yet. After a start it does so again, which
// changes nothing.
func (m *Manager) follow(ctx context.Context, keys *identity.Keys) {
	if readStep(m.host.State()).index == m.taken.Load() {
		return
	}
	_, err := m.host.Barrier(ctx) // a copy that is behind has a step of long ago
	s := readStep(m.host.State())
	if err == nil && !s.over() {
		err = m.take(ctx, keys, s)
	}
	if err != nil {
		why := err.Error()
		if old := m.waits.Swap(&why); old == nil || *old != why {
			m.host.Log.Info("key rotation: this node cannot complete the step yet", "step", s.Step, "err", err)
		}
		return
	}
	m.waits.Store(nil)
	m.taken.Store(s.index)
	m.host.Log.Info("key rotation: step completed", "step", s.Step)
}

func (m *Manager) take(ctx context.Context, keys *identity.Keys, s keysStep) error {
	next, err := s.certificate()
	if err != nil {
		return err
	}
	// After a crash, older pins would let a removed node fetch the new keys from this one.
	if err := m.saveRoster(ctx, false); err != nil {
		return err
	}

	var ca *identity.Authority
	if keys.Self.Role == identity.Coordinator {
		if m.ca.Load() == nil {
			return errors.New("it does not have the current CA's key yet")
		}
		if ca, err = m.authority(ctx, next); err != nil {
			return fmt.Errorf("fetching the new CA's key: %w", err)
		}
	}
	if err := m.takeGossipKey(ctx, s.Step, next, ca); err != nil {
		return fmt.Errorf("new gossip key: %w", err)
	}
	if s.Step == stepTrust {
		if err := keys.Trust(keys.Issuer(), next); err != nil || ca == nil {
			return err
		}
		m.next.Store(ca)
		return identity.WriteAuthorities(m.node.DataDir, m.ca.Load(), ca)
	}
	return m.use(ctx, keys, s.Step, next, ca)
}

// use gives this node a certificate of the new authority and, as a coordinator, lets it make those of others. Then the old one
// can be dropped.
func (m *Manager) use(ctx context.Context, keys *identity.Keys, step string, next *x509.Certificate, ca *identity.Authority) error {
	if ca != nil {
		if err := identity.WriteAuthorities(m.node.DataDir, ca); err != nil {
			return err
		}
		m.ca.Store(ca)
		m.next.Store(nil)
	}
	if !slices.ContainsFunc(keys.Trusted(), next.Equal) { // it has joined meanwhile
		if err := keys.Trust(append(slices.Clone(keys.Trusted()), next)...); err != nil {
			return err
		}
	}
	if !keys.Issuer().Equal(next) {
		if err := m.replaceKey(ctx, keys, next); err != nil {
			return fmt.Errorf("requesting a certificate from the new CA: %w", err)
		}
	}
	trusted := []*x509.Certificate{next}
	if step == stepUse {
		trusted = append(trusted, slices.DeleteFunc(slices.Clone(keys.Trusted()), next.Equal)...)
	}
	if err := keys.Trust(trusted...); err != nil {
		return err
	}
	if step == stepDrop {
		m.host.Links.Distrust(keys.Trusts)
	}
	return nil
}

// authorityKey answers another coordinator.
func (m *Manager) authorityKey(_ context.Context, _ identity.Member, req authorityRequest) (a authorityAnswer, err error) {
	ca, err := m.held(req.Authority)
	if err == nil {
		a.Key, err = ca.KeyPEM()
	}
	return a, err
}
