package commands

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
)

const pollInterval = 200 * time.Millisecond

func newWait(c *ctl) *cobra.Command {
	var conditions []string
	cmd := &cobra.Command{
		Use: "wait", Short: "Wait until the given conditions are met", Args: cobra.NoArgs,
		Long:    "Exits with 1 if they are not met within --timeout.",
		Example: "  murderctl wait --for leader,ready --timeout 1m",
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, name := range conditions {
				if status.Condition(name) == nil && queriedConditions[name] == nil {
					return usageError{fmt.Errorf("unknown condition %q: want member, leader, ready, voter, voters, protected, restartable or version=VERSION", name)}
				}
			}
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error { return await(ctx, client, conditions) })
		},
	}
	cmd.Flags().StringSliceVar(&conditions, "for", []string{"leader", "ready"}, "`conditions`: member (the node has joined), leader (a leader is known), ready (the node is caught up and serving), voter (on a coordinator: it votes if it is due to, and the next one can be stopped), voters (all respond), protected (every pair is), restartable (all nodes are healthy, and the quorum can spare this one), version=VERSION (every node runs it)")
	return cmd
}

func await(ctx context.Context, client *admin.Client, conditions []string) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	// The last complete poll explains a timeout: one that was interrupted misses every condition.
	var unmet []string
	var why error
	for {
		s, err := client.Status(ctx)
		var missing []string
		for _, name := range conditions {
			if met := status.Condition(name); err != nil || met != nil && !met(s) {
				missing = append(missing, name)
			}
		}
		for _, name := range conditions {
			if query := queriedConditions[name]; query != nil && len(missing) == 0 {
				if err = query(ctx, client, s); err != nil {
					missing = []string{name}
				}
			}
		}
		if len(missing) == 0 {
			return nil
		}
		if err == nil && slices.Contains(missing, "voter") {
			err = status.CheckVoter(s)
		}
		if ctx.Err() == nil || unmet == nil {
			unmet, why = missing, err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			what := fmt.Errorf("timed out waiting for %s", strings.Join(unmet, ", "))
			if why != nil {
				return errors.Join(what, why)
			}
			return fmt.Errorf("%w: %w", what, ctx.Err())
		}
	}
}

// serves reports why a node should get no clients, as /readyz does.
func serves(ctx context.Context, client *admin.Client) error {
	h, err := admin.CheckReady.Do(ctx, client)
	if err != nil || h.OK {
		return err
	}
	var why []string
	for _, c := range h.Checks {
		if !c.OK {
			why = append(why, strings.TrimSuffix(c.Name+": "+c.Detail, ": "))
		}
	}
	return fmt.Errorf("the node is not ready: %s", strings.Join(why, "; "))
}
