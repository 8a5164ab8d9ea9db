package jointoken

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// Backend is the role in a token for murderctl backend join. The cluster stores it as an agent's.
//
// What the token grants follows the random part of its secret, so the stored hash covers it. A holder can neither change the
// grant, nor add one to a token of another kind.
const Backend identity.Role = "backend"

const (
	newBackendToken = "create a new one with murderctl backend token"

	backendPrefix = "backend-" // of a backend token's ID
	agentSuffix   = "-agent"   // follows that ID in the ID of its agent's token
)

// Proof is how a host presents a backend token.
type Proof struct {
	ID     string `json:"id"`
	Secret string `json:"secret"`
	// Nonce is a secret of the host. It lets that host, and no other, repeat an interrupted join.
	Nonce string `json:"nonce"`
}

// holder is not a valid node ID, so no node can claim to have used the token.
func (p Proof) holder() string {
	return fmt.Sprintf("host:%.16x", sha256.Sum256([]byte(p.ID+" "+p.Nonce)))
}

// CreateBackendToken returns a token that one host can use for the grant.
func (i *Issuer) CreateBackendToken(ctx context.Context, grant string, lifetime time.Duration) (admin.TokenAnswer, error) {
	t := Token{ID: backendPrefix + rand.Text()[:10], Secret: rand.Text() + " " + grant, Role: Backend}
	return i.create(ctx, t, fsm.RoleAgent, admin.TokenRequest{Lifetime: lifetime})
}

// Verify returns what a backend token grants. The caller must have waited for a barrier.
func (i *Issuer) Verify(ctx context.Context, p Proof) (grant string, err error) {
	t, known := i.host.State().Token(p.ID)
	_, grant, _ = strings.Cut(p.Secret, " ")
	switch {
	case !known || t.SecretHash != sha256.Sum256([]byte(p.Secret)):
		return "", outcome.Refuse("the token is unknown, has expired or was revoked: %s", newBackendToken)
	case grant == "" || p.Nonce == "":
		return "", outcome.Refuse("the token is not for a backend: %s", newBackendToken)
	case t.UsesLeft == 0 && !slices.Contains(t.UsedBy, p.holder()):
		return "", outcome.Refuse("the token has been used: %s", newBackendToken)
	case t.ExpiresUnix <= i.host.CommonNow(ctx).Unix():
		return "", outcome.Refuse("the token expired at %s: %s", time.Unix(t.ExpiresUnix, 0).UTC().Format(time.RFC3339), newBackendToken)
	}
	return grant, nil
}

// Redeem binds a verified token to the host that presents it. It runs on the leader.
func (i *Issuer) Redeem(ctx context.Context, p Proof) error {
	err := i.host.Propose(ctx, fsm.UseToken{ID: p.ID, SecretHash: sha256.Sum256([]byte(p.Secret)), Role: fsm.RoleAgent,
		NodeID: p.holder(), Now: i.host.CommonNow(ctx).Unix()})
	if refused(err) {
		return outcome.Refuse("the token has just been used or revoked, or has expired: %s", newBackendToken)
	}
	return err
}

// CreateAgentToken returns the token for the agent of a host that has redeemed a backend token. A repeat replaces
// it, so a backend token never has more than one.
func (i *Issuer) CreateAgentToken(ctx context.Context, p Proof) (admin.TokenAnswer, error) {
	t := Token{ID: p.ID + agentSuffix, Secret: rand.Text(), Role: identity.Agent}
	if err := i.host.Propose(ctx, fsm.RevokeToken{ID: t.ID}); err != nil && !refused(err) {
		return admin.TokenAnswer{}, err
	}
	created, err := i.create(ctx, t, fsm.RoleAgent, admin.TokenRequest{})

	// RevokeToken removes the parent first. So it either finds this token, or has removed the parent by now.
	if _, valid := i.host.State().Token(p.ID); !valid {
		if err := i.host.Propose(ctx, fsm.RevokeToken{ID: t.ID}); err != nil && !refused(err) {
			return admin.TokenAnswer{}, err
		}
		return admin.TokenAnswer{}, outcome.Refuse("the token has just been revoked, or has expired: %s", newBackendToken)
	}
	return created, err
}

func refused(err error) bool { return errors.As(err, new(*commit.RefusedError)) }
