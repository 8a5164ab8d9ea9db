package membership

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/lead"
	"murder/cluster/consensus/storage"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// JoinRequest is what a node that wants to join says about itself.
type JoinRequest struct {
	Cluster    string            `json:"cluster"`
	Token      string            `json:"token"`
	Secret     string            `json:"secret"`
	Node       string            `json:"node"`
	Role       identity.Role     `json:"role"`
	Address    string            `json:"address"`
	Services   map[string]string `json:"services,omitempty"`
	Addressing string            `json:"addressing,omitempty"`
	PublicKey  []byte            `json:"public_key"` // PKIX
	MinCluster uint32            `json:"min_cluster"`
	MaxCluster uint32            `json:"max_cluster"`
	Version    string            `json:"version"`
	Free       uint64            `json:"free"` // octets on the disk

	// Nonce is a secret of the joining host that stays the same until its join has succeeded.
	Nonce string `json:"nonce,omitempty"`
}

// JoinAnswer is what makes it a member.
type JoinAnswer struct {
	Authority   []byte   `json:"authority"` // that made the certificate, first, and others that count
	Certificate []byte   `json:"certificate"`
	Peers       []string `json:"peers"`
	// AuthorityKey goes to coordinators only: each can take in nodes, should it be the last.
	AuthorityKey []byte `json:"authority_key,omitempty"`
	// Roster is set from cluster version 7. Certificate is then followed by its endorsements.
	Roster *identity.Roster `json:"roster,omitempty"`
}

// TakeIn lets a node into the cluster. The checks come in an order in which each message is the one
// that helps.
func (m *Members) TakeIn(ctx context.Context, req JoinRequest) (JoinAnswer, error) {
	v := m.Copy.View()
	if req.Cluster != m.node.Cluster {
		return JoinAnswer{}, outcome.Refuse("the token is for cluster %s, but this is cluster %s: create a token in this cluster", req.Cluster, m.node.Cluster)
	}
	hash := sha256.Sum256([]byte(req.Secret))
	now := m.node.Clock(ctx)
	use := fsm.UseToken{ID: req.Token, SecretHash: hash, Role: RoleInMap(req.Role), NodeID: req.Node, Now: now.Unix()}
	if err := checkToken(v, req, use); err != nil {
		return JoinAnswer{}, err
	}
	ca := m.node.Authority()
	pub, err := x509.ParsePKIXPublicKey(req.PublicKey)
	switch {
	case ca == nil:
		return JoinAnswer{}, outcome.NotProposed("leader %s does not have the CA key yet", m.ID)
	case err != nil:
		return JoinAnswer{}, outcome.Refuse("public key: %v", err)
	case req.Role != RoleOf(use.Role): // it goes into the certificate
		return JoinAnswer{}, outcome.Refuse("role %q: want coordinator, frontend or agent", req.Role)
	case !identity.ValidID(req.Node):
		return JoinAnswer{}, outcome.Refuse("node id %q is not valid", req.Node)
	case req.MaxCluster < v.ClusterVersion() || req.MinCluster > v.ClusterVersion():
		return JoinAnswer{}, outcome.Refuse("node %s (version %s) supports cluster versions %d to %d, but the cluster is at %d: install the version that the cluster runs", req.Node, req.Version, req.MinCluster, req.MaxCluster, v.ClusterVersion())
	}
	if rec, ok := v.Node(req.Node); ok && m.answers(ctx, rec.ID, rec.Address) {
		return JoinAnswer{}, outcome.Refuse("node id %s is in use by a live node at %s: choose another id, or stop that node first", req.Node, rec.Address)
	}
	if err := m.node.Port.Reaches(ctx, req.Address); err != nil {
		return JoinAnswer{}, outcome.Refuse("the leader cannot reach node %s at %s (%v): set its advertised address to one that other nodes can dial, and open the port", req.Node, req.Address, err)
	}
	if req.Role == identity.Coordinator && req.Free < storage.MinFree {
		return JoinAnswer{}, outcome.Refuse("node %s has %d MiB free in its data directory: a coordinator needs %d", req.Node, req.Free>>20, storage.MinFree>>20)
	}
	if err := m.node.Port.CheckVacant(ctx, req.Address, req.Node); err != nil {
		return JoinAnswer{}, err
	}

	member := identity.Member{Cluster: m.node.Cluster, Node: req.Node, Role: req.Role}
	err = m.exclusively(ctx, func(ctx context.Context) (err error) {
		member.Admission, err = m.enrol(ctx, req, use)
		return err
	})
	if err != nil {
		return JoinAnswer{}, err
	}

	cert, err := ca.Issue(pub, member, now)
	if err != nil {
		return JoinAnswer{}, err
	}
	trusted := []*x509.Certificate{ca.Certificate()}
	for _, other := range m.node.Port.Keys.Load().Trusted() { // while the cluster gets a new one
		if !ca.Is(other) {
			trusted = append(trusted, other)
		}
	}
	answer := JoinAnswer{Authority: identity.EncodeCertificates(trusted...), Certificate: cert, Peers: m.node.Coordinators()}
	if joined := m.Copy.View(); joined.ClusterVersion() >= fsm.Version7 {
		endorsements, err := Endorse(joined, m.node.Port.Keys.Load(), req.Node, pub)
		if err != nil {
			return JoinAnswer{}, err
		}
		answer.Certificate, answer.Roster = append(cert, endorsements...), RosterOf(joined)
	}
	if req.Role == identity.Coordinator {
		if answer.AuthorityKey, err = ca.KeyPEM(); err != nil {
			return JoinAnswer{}, err
		}
	}
	m.kickSoon()
	m.node.Audit(admin.SiteEvent{Subject: req.Node, From: req.Address, Text: "was admitted (role " + string(req.Role) + ", join token " + req.Token + ")"})
	m.Log.Info("node admitted", "peer", req.Node, "role", string(req.Role), "address", req.Address)
	return answer, nil
}

// checkToken says in words what UseToken will decide, and is stricter about a used-up token.
func checkToken(v *fsm.View, req JoinRequest, use fsm.UseToken) error {
	t, ok := v.Token(use.ID)
	const again = "create a new one with murderctl cluster token create"
	switch {
	case !ok:
		return outcome.Refuse("the token is unknown or was revoked: %s", again)
	case t.SecretHash != use.SecretHash:
		return outcome.Refuse("the token's secret is wrong: copy the whole line, or %s", again)
	case t.ExpiresUnix <= use.Now:
		return outcome.Refuse("the token expired at %s, and the cluster's time is %s: %s",
			time.Unix(t.ExpiresUnix, 0).UTC().Format(time.RFC3339), time.Unix(use.Now, 0).UTC().Format(time.RFC3339), again)
	case t.Role != use.Role:
		return outcome.Refuse("the token is for a %s, not for a %s: create one for that role", t.Role, use.Role)
	case t.UsesLeft == 0 && !repeatsJoin(v, req, t):
		return outcome.Refuse("the token is used up: %s", again)
	}
	return nil
}

// forgetServer takes a node out of raft's configuration, if it is there. What it has acknowledged, and that it has kept
// up, is forgotten in any case.
func (m *Members) forgetServer(ctx context.Context, id string) error {
	defer m.node.Dropped(raft.ServerID(id))
	defer m.ResetCaughtUp(id)
	for _, s := range lead.Servers(m.Raft) {
		if string(s.ID) == id {
			return lead.Await(ctx, m.Raft.RemoveServer(s.ID, 0, lead.CallLimit))
		}
	}
	return nil
}

// refusal keeps what is known about an outcome and makes the rest a definite no.
func refusal(doing string, err error) error {
	var r *commit.RefusedError
	if errors.As(err, &r) {
		return outcome.Refuse("%s: %v", doing, r)
	}
	return outcome.NotProposed("%s: %v", doing, err)
}
