package membership

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// Attributes of a node's record that describe its latest join. They need cluster version 6, because an older coordinator would
// renew a certificate without its admission number.
const (
	attrAdmission = fsm.AttributeAdmission // see identity.Member
	attrJoin      = "join"                 // see JoinRequest.fingerprint
)

// Admission returns the lowest admission number that a certificate for this node ID must have.
func Admission(v *fsm.View, node string) uint64 {
	rec, _ := v.Node(node)
	return rec.Admission()
}

// fingerprint identifies one host's use of one token. Every node can read it, so it is a hash.
func (r JoinRequest) fingerprint() string {
	sum := sha256.Sum256([]byte(r.Token + " " + r.Nonce))
	return hex.EncodeToString(sum[:])
}

// repeatsJoin reports whether a request comes from the host that this token has admitted, which may have missed the response.
func repeatsJoin(v *fsm.View, req JoinRequest, t fsm.Token) bool {
	rec, member := v.Node(req.Node)
	switch {
	case !member || !slices.Contains(t.UsedBy, req.Node):
		return false
	case v.ClusterVersion() < fsm.Version6: // earlier releases neither send nor forward a nonce
		return rec.Address == req.Address
	}
	return req.Nonce != "" && rec.Attributes[attrJoin] == req.fingerprint()
}

// displacedBy returns the other members that have the joining node's address. It refuses a join that would take an ID or an
// address from a member that the token gives no right to replace.
func displacedBy(req JoinRequest, registered []fsm.Node) (displaced []fsm.Node, err error) {
	for _, rec := range registered {
		entitled := req.Role == identity.Coordinator || req.Role == RoleOf(rec.Role)
		switch {
		case rec.ID == req.Node && !entitled:
			return nil, outcome.Refuse("node id %s belongs to a member with the role %s, and the token is for the role %s: choose another id or, if that member is permanently gone, run murderctl node remove %s",
				rec.ID, rec.Role, req.Role, rec.ID)
		case rec.ID == req.Node || rec.Address != req.Address:
		case !entitled || rec.Role == fsm.RoleCoordinator:
			return nil, outcome.Refuse("address %s belongs to %s %s: correct cluster.advertise or, if that member is permanently gone, run murderctl node remove %s",
				rec.Address, rec.Role, rec.ID, rec.ID)
		default:
			displaced = append(displaced, rec)
		}
	}
	return displaced, nil
}

// enrol registers a joining node in place of the members that had its ID or address, and returns its admission number. It must
// run exclusively.
func (m *Members) enrol(ctx context.Context, req JoinRequest, use fsm.UseToken) (admission uint64, err error) {
	v := m.Copy.View()
	if err := checkToken(v, req, use); err != nil { // a concurrent join may have used it up
		return 0, err
	}
	displaced, err := displacedBy(req, slices.Collect(v.Nodes))
	if err != nil {
		return 0, err
	}

	for _, rec := range displaced {
		if m.answers(ctx, rec.ID, rec.Address) {
			return 0, outcome.NotProposed("address %s is still registered for node %s, which is running", rec.Address, rec.ID)
		}
		if err := m.evict(ctx, rec.ID, "node "+req.Node+" joined with its address"); err != nil {
			return 0, refusal("removing node "+rec.ID, err)
		}
	}

	// The former node with this ID may still be running. One that had this address is not.
	vacated := func(n admin.RemovedNode) bool { return n.Address == req.Address }
	if err := m.setUnconfirmed(ctx, slices.DeleteFunc(withUnconfirmed(m.Copy.View(), req.Node), vacated)); err != nil {
		return 0, refusal("recording the former node "+req.Node, err)
	}
	// A member that comes back with an empty disk has forgotten its log and its votes.
	if err := m.forgetServer(ctx, req.Node); err != nil {
		return 0, outcome.NotProposed("removing the former node %s: %v", req.Node, err)
	}

	m.joined[req.Node] = time.Now()
	rec := fsm.Node{
		ID: req.Node, Role: use.Role, State: fsm.NodeJoining, Address: req.Address, Services: req.Services,
		DurableLog: req.Role == identity.Coordinator, MinCluster: req.MinCluster, MaxCluster: req.MaxCluster, BinaryVersion: req.Version,
	}
	if v.ClusterVersion() >= fsm.Version6 {
		admission = v.Index()
		rec.Attributes = map[string]string{attrAdmission: strconv.FormatUint(admission, 10), attrJoin: req.fingerprint()}
		rec = rec.WithAddressing(req.Addressing) // or a reinstallation would hide a contradiction until the node has the map
	}
	if v.ClusterVersion() >= fsm.Version7 {
		rec = WithKeys(rec, identity.KeyHash(req.PublicKey))
	}
	if err := m.node.Propose(ctx, fsm.RegisterNode{Node: rec}); err != nil {
		return 0, refusal("registering", err)
	}
	// The token comes second, so that a join that is interrupted in between can be repeated.
	if err := m.node.Propose(ctx, use); err != nil {
		return 0, refusal("using the token", err)
	}
	return admission, nil
}
