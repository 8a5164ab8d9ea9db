package cluster

import (
	"context"
	"crypto/sha256"

	"murder/cluster/members/membership"
	"murder/fsm"
	"murder/internal/listen"
)

// protectJoin exempts a join with a known token from eviction, which could waste the token. The leader still decides
// whether the token is valid.
func protectJoin(ctx context.Context, v *fsm.View, req membership.JoinRequest) error {
	token, known := v.Token(req.Token)
	if !known || token.SecretHash != sha256.Sum256([]byte(req.Secret)) {
		return nil
	}
	return listen.Protect(ctx)
}
