// Package pki manages the cluster CA at run time: it renews node certificates, shares the CA key among coordinators,
// and rotates the CA and the gossip key. Package identity has the file formats and the cryptography.
package pki

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/gossip"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
)

// Node is what the manager needs of a node besides its service.Host.
type Node struct {
	DataDir string
	Keys    func() *identity.Keys // nil until the node is a member
	Gossips bool                  // whether a gossip port is configured
	Gossip  func() *gossip.Gossip // nil until gossip has started
}

// Manager keeps one node's certificate and keys current.
type Manager struct {
	host *service.Host
	node Node

	ca    atomic.Pointer[identity.Authority] // the CA in use, once this coordinator has its key
	next  atomic.Pointer[identity.Authority] // the new CA of a rotation, not in use yet
	taken atomic.Uint64                      // index of the last rotation step that this node has taken
	waits atomic.Pointer[string]             // why it has not taken the next

	renewAt  time.Time                     // earliest time of the next renewal; used by Maintain only
	untimely atomic.Pointer[untimelyError] // why the last renewed certificate was rejected

	pinning sync.Mutex // held while this node's key or pin changes
	saving  sync.Mutex // held by saveRoster
}

var (
	callAuthority = service.Method[authorityRequest, authorityAnswer]{Name: "authority", Access: service.Coordinators}
	callGossipKey = service.Method[gossipKeyRequest, gossipKeyAnswer]{Name: "gossip-key", Access: service.AnyMember}
	callRenew     = service.Method[renewRequest, renewAnswer]{Name: "renew", Access: service.AnyMember}
)

// New registers the PKI service.
func New(h *service.Host, n Node) *Manager {
	m := &Manager{host: h, node: n}
	h.Register(service.Service{
		Name: "pki",
		Core: true,
		Calls: []service.Call{
			callAuthority.Handle(m.authorityKey),
			callGossipKey.Handle(m.gossipKey),
			callRenew.Handle(m.issueRenewal),
			pinCall.Handle(m.servePin),
		},
		Findings: m.findings,
		Run:      m.keepRoster,
	})
	h.Register(service.Service{Name: "revocation", Core: true, Run: m.closeRevoked, Findings: m.unpinned})
	return m
}

// Load reads a coordinator's CA keys from its data directory.
func (m *Manager) Load() error {
	list, err := identity.ReadAuthorities(m.node.DataDir)
	if err != nil {
		return err
	}
	if len(list) > 0 {
		m.ca.Store(list[0])
	}
	if len(list) > 1 {
		m.next.Store(list[1])
	}
	return nil
}

// CA returns the CA in use, or nil if this node does not have its key.
func (m *Manager) CA() *identity.Authority { return m.ca.Load() }

// Maintain pins the node's key, fetches a missing CA key, renews the certificate and follows a rotation. The node calls it
// periodically from one goroutine, while it is in contact with the leader and its replica is complete.
func (m *Manager) Maintain(ctx context.Context) {
	keys := m.node.Keys()
	if err := m.PinKey(ctx); err != nil {
		m.host.Log.Debug("cannot pin this node's key yet", "err", err)
	}
	if keys.Self.Role == identity.Coordinator && m.ca.Load() == nil {
		m.fetchAuthority(ctx, keys)
	}
	m.renewCertificate(ctx, keys)
	m.follow(ctx, keys)
}

func (m *Manager) findings() []admin.Finding {
	late := m.untimely.Load()
	if late == nil {
		return nil
	}
	return []admin.Finding{{Level: admin.LevelProblem, Kind: "certificate", Subject: m.host.ID, Detail: late.text,
		Diagnosis: admin.Diagnose("wrong-clock", "Node "+m.host.ID+" cannot renew its certificate",
			admin.Do("check the clock, and correct the wrong one").On(m.host.ID+" and the leader").Run("timedatectl"))}}
}
