// Package jointoken creates, lists, revokes and parses the tokens with which nodes join a cluster.
package jointoken

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/members/membership"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

const (
	tokenPrefix  = "murder-join-"
	tokenLife    = time.Hour
	maxTokenLife = 30 * 24 * time.Hour
)

// Token is what a join token carries. The cluster keeps only a hash of the secret.
type Token struct {
	Cluster   string        `json:"c"`
	Addresses []string      `json:"a"`
	CAHash    string        `json:"h"`
	ID        string        `json:"i"`
	Secret    string        `json:"s"`
	Role      identity.Role `json:"r"`

	Pins identity.TokenPins `json:"k,omitzero"`
}

// String is the token in one line.
func (t Token) String() string {
	data, _ := json.Marshal(t) // strings only: cannot fail
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(data)
}

// Parse reads a token, also one that was wrapped over several lines.
func Parse(s string) (Token, error) {
	var t Token
	s = strings.Join(strings.Fields(s), "") // terminals and mail programs break long lines
	rest, ok := strings.CutPrefix(strings.TrimPrefix(s, "\uFEFF"), tokenPrefix)
	data, err := base64.RawURLEncoding.DecodeString(rest)
	if !ok || err != nil || json.Unmarshal(data, &t) != nil || t.Cluster == "" || len(t.Addresses) == 0 || t.ID == "" || t.Secret == "" {
		return t, errors.New("join token is incomplete: copy the whole line that murderctl cluster token create printed")
	}
	return t, nil
}

// Issuer implements murderctl cluster token.
// It uses the time that most nodes agree on, so that one wrong clock does not change a token's lifetime.
type Issuer struct{ host *service.Host }

// NewIssuer returns a node's issuer.
func NewIssuer(h *service.Host) *Issuer { return &Issuer{h} }

// CreateToken makes a token with which nodes of one role can join. Only coordinators can.
func (i *Issuer) CreateToken(ctx context.Context, req admin.TokenRequest) (admin.TokenAnswer, error) {
	role := identity.Role(req.Role).Member()
	switch role {
	case identity.Coordinator, identity.Frontend, identity.Agent:
	case Backend:
		return admin.TokenAnswer{}, outcome.Refuse("a backend's token is for one server: run murderctl backend token NAME")
	default:
		return admin.TokenAnswer{}, outcome.Refuse("role %q: want coordinator, frontend or agent", req.Role)
	}
	return i.create(ctx, Token{ID: rand.Text()[:10], Secret: rand.Text(), Role: role}, membership.RoleInMap(role), req)
}

func (i *Issuer) create(ctx context.Context, t Token, stored fsm.Role, req admin.TokenRequest) (admin.TokenAnswer, error) {
	keys := i.host.Keys()
	if keys == nil {
		return admin.TokenAnswer{}, service.ErrNotMember
	}
	req.Lifetime, req.Uses = cmp.Or(req.Lifetime, tokenLife), cmp.Or(req.Uses, 1)
	if req.Lifetime < 0 || req.Lifetime > maxTokenLife || req.Uses < 0 {
		return admin.TokenAnswer{}, outcome.Refuse("a token is valid for at most %s and needs at least one use", maxTokenLife)
	}
	t.Cluster, t.CAHash = keys.Self.Cluster, identity.Fingerprint(keys.Issuer())
	now := i.host.CommonNow(ctx)
	expires := now.Add(req.Lifetime)
	err := i.host.Propose(ctx, fsm.PutToken{Now: now.Unix(), Token: fsm.Token{
		ID: t.ID, SecretHash: sha256.Sum256([]byte(t.Secret)), Role: stored,
		UsesLeft: uint32(req.Uses), ExpiresUnix: expires.Unix(),
	}})
	if err != nil {
		return admin.TokenAnswer{}, fmt.Errorf("creating token: %w", err)
	}
	// Only now is this node's copy known to be current: one that has just started would name nobody.
	i.host.State().Nodes(func(rec fsm.Node) bool {
		if rec.Role == fsm.RoleCoordinator {
			t.Addresses = append(t.Addresses, rec.Address)
		}
		return true
	})
	t.Pins = membership.TokenPins(i.host.State())
	if len(t.Addresses) == 0 {
		return admin.TokenAnswer{}, outcome.NotProposed("no coordinator has registered yet: try again in a moment")
	}
	return admin.TokenAnswer{ID: t.ID, Token: t.String(), Role: string(t.Role), Uses: req.Uses, Expires: expires.UTC()}, nil
}

// Tokens lists the join tokens, without their secrets.
func (i *Issuer) Tokens() []admin.TokenInfo {
	list := []admin.TokenInfo{}
	i.host.State().Tokens(func(t fsm.Token) bool {
		list = append(list, admin.TokenInfo{
			ID: t.ID, Role: t.Role.String(), UsesLeft: int(t.UsesLeft), UsedBy: t.UsedBy,
			Expires: time.Unix(t.ExpiresUnix, 0).UTC(),
		})
		return true
	})
	return list
}

// RevokeToken revokes a token, and the agent's token that was created with it. That one can outlast its parent.
func (i *Issuer) RevokeToken(ctx context.Context, id string) error {
	err := i.host.Propose(ctx, fsm.RevokeToken{ID: id})
	if err != nil && !refused(err) || !strings.HasPrefix(id, backendPrefix) {
		return err
	}

	agentErr := i.host.Propose(ctx, fsm.RevokeToken{ID: id + agentSuffix})
	if refused(agentErr) { // there is none
		return err
	}
	return agentErr
}
