package commands

import (
	"cmp"
	"context"
	"fmt"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/fsm"
)

// queriedConditions need more than the node's status. Each returns why it is not met.
var queriedConditions = map[string]func(context.Context, *admin.Client, admin.Status) error{
	"ready":       func(ctx context.Context, client *admin.Client, _ admin.Status) error { return serves(ctx, client) },
	"protected":   queryProtected,
	"restartable": queryRestartable,
}

func queryProtected(ctx context.Context, client *admin.Client, _ admin.Status) error {
	pairs, err := failover.ListPairs.Do(ctx, client)
	return cmp.Or(err, checkProtected(pairs))
}

func checkProtected(pairs []pairstatus.Status) error {
	for _, p := range pairs {
		switch {
		case p.State != pairstatus.StateActive && p.Job != nil && !p.Job.Finished:
			return fmt.Errorf("the failover or return of %s has not finished: see murderctl status", p.Backend)
		case p.State != pairstatus.StateActive, p.Protected:
		case p.Sync != fsm.SyncOff, p.SyncPending:
			return fmt.Errorf("%s is not protected: %s", p.Backend, cmp.Or(p.UnprotectedReason, "see murderctl doctor"))
		case p.Replica != "":
			return fmt.Errorf("%s is not synchronous: run murderctl backend replica sync %s prefer", p.Backend, admin.ShellWord(p.Backend))
		}
	}
	return nil
}

// queryRestartable applies the test that precedes each step of cluster upgrade.
func queryRestartable(ctx context.Context, client *admin.Client, s admin.Status) error {
	digests, err := admin.GetDigest.Do(ctx, client)
	if err != nil {
		return err
	}

	wave := status.Wave{Kind: "learners", Nodes: []string{s.Node}}
	if own, _ := s.Member(s.Node); own.Suffrage == "voter" {
		wave.Kind = "voter"
	}
	return status.MayRestart(s, digests, wave)
}
