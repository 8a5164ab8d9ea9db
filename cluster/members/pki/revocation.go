package pki

import (
	"context"
	"crypto/x509"
	"time"

	"murder/cluster/members/membership"
	"murder/cluster/peer/identity"
)

const (
	revocationCheck = time.Second
	// rosterRefresh is how often an unchanged roster is stored with a new position. The position revokes a node that
	// has both joined and left since the last check.
	rosterRefresh = time.Minute
)

// closeRevoked closes the connections of peers whose key is no longer pinned. Their requests are refused at once, but
// the connections get one more round, so that a node that removes itself receives the response.
func (m *Manager) closeRevoked(ctx context.Context) {
	keys := m.node.Keys()
	for {
		before := keys.Pins()
		select {
		case <-time.After(revocationCheck):
		case <-ctx.Done():
			return
		}

		m.host.Links.Distrust(func(chain []*x509.Certificate) bool {
			return identity.Pinned(before, chain) || identity.Pinned(keys.Pins(), chain)
		})
	}
}

// keepRoster stores the pins for the next start, a last time when ctx ends.
func (m *Manager) keepRoster(ctx context.Context) {
	refresh := time.NewTicker(rosterRefresh)
	defer refresh.Stop()
	for stopping := false; !stopping; {
		onlyChanges := false
		select {
		case <-time.After(revocationCheck):
			onlyChanges = true
		case <-refresh.C:
		case <-ctx.Done():
			stopping = true
		}

		if err := m.saveRoster(ctx, onlyChanges); err != nil {
			m.host.Log.Warn("cannot save the members' keys for the next start", "err", err)
		}
	}
}

func (m *Manager) saveRoster(ctx context.Context, onlyChanges bool) error {
	m.saving.Lock()
	defer m.saving.Unlock()
	keys := m.node.Keys()
	stored, now := keys.Roster(), membership.RosterOf(m.host.State())

	if stored.Newer(now) {
		// The map is still catching up, unless all coordinators were restored from older disk images.
		if current := m.awaitCurrentMap(ctx); !current {
			return nil
		}
		return keys.SetRoster(membership.RosterOf(m.host.State()))
	}
	if now.SameMembers(stored) && (onlyChanges || !now.Newer(stored)) {
		return nil
	}
	return keys.SetRoster(now)
}

func (m *Manager) awaitCurrentMap(ctx context.Context) bool {
	if m.host.Leader() == "" || ctx.Err() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, revocationCheck)
	defer cancel()
	_, err := m.host.Barrier(ctx)
	return err == nil
}
