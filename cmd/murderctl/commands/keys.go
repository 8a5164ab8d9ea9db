package commands

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
	"murder/cmd/murderctl/output"
	"murder/internal/safejson"
)

func newRotateKeys(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "rotate-keys", Short: "Replace the cluster CA, the nodes' keys and the gossip key", Args: cobra.NoArgs,
		Long: "The rotation has three steps and needs no downtime. All nodes trust the new CA (trust), get\n" +
			"new keys with certificates from it (use), and stop trusting the old one (drop). Each step waits\n" +
			"for every registered node. Existing join tokens stop working.\n\n" +
			"If a node's data directory was exposed, first remove that node with \"node remove\". Otherwise a\n" +
			"copy of it can get the new keys too.\n\n" +
			"If the rotation is interrupted, the cluster keeps working. Repeat the command to resume it. Run this\n" +
			"on a coordinator.",
		Example: "  murderctl cluster rotate-keys\n" +
			"  murderctl cluster rotate-keys --yes",
	}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var s admin.Status
		var tokens []admin.TokenInfo
		err := c.ask(cmd, func(ctx context.Context, client *admin.Client) (err error) {
			if s, err = client.Status(ctx); err == nil {
				tokens, err = admin.ListTokens.Do(ctx, client)
			}
			return err
		})
		if err != nil {
			return err
		}
		plan, err := status.RotationPlan(s, tokens, time.Now())
		if err != nil {
			return err
		}
		if err := c.confirm(cmd, *yes, &plan, nil); err != nil {
			return err
		}
		client, err := c.client()
		if err != nil {
			return usageError{err}
		}
		defer client.Close()
		return c.rotate(cmd, client, s.Keys.Step == "")
	}
	return cmd
}

// rotate asks for one step after the other, and gives up when a step has made no progress for --timeout.
func (c *ctl) rotate(cmd *cobra.Command, client *admin.Client, begin bool) error {
	said, moved := "", time.Now()
	for {
		ctx, cancel := context.WithTimeout(cmd.Context(), c.timeout)
		k, err := admin.RotateKeys.Call(ctx, client, admin.RotateRequest{Begin: begin})
		cancel()
		var answer *admin.Error
		if errors.As(err, &answer) && answer.Code < 500 {
			return err
		}
		if err == nil {
			begin = false
			c.planDone(cmd) // from here on, repeating the command resumes the rotation
			if k.Step == "" {
				return c.rotated(cmd, k)
			}
			if now := fmt.Sprint(k.Step, len(k.Waits)); now != said {
				said, moved = now, time.Now()
				if err := c.sayKeys(cmd, k); err != nil {
					return err
				}
			}
		}
		if time.Since(moved) > c.timeout {
			if err == nil {
				err = errors.New(k.Waiting())
			}
			return &admin.Error{Message: fmt.Sprintf("the step is not complete; the cluster keeps working with both the old and the new keys: %v", err),
				Hint: "start the nodes that are down, or remove them with murderctl node remove; then repeat the command to resume"}
		}
		select {
		case <-time.After(pollInterval):
		case <-cmd.Context().Done():
			return fmt.Errorf("interrupted; the cluster keeps working, and repeating the command resumes the rotation: %w", cmd.Context().Err())
		}
	}
}

// sayKeys tells of the step, in one line.
func (c *ctl) sayKeys(cmd *cobra.Command, k admin.Keys) error {
	switch {
	case c.format == string(output.JSONFormat):
		return safejson.NewEncoder(cmd.OutOrStdout()).Encode(k)
	case !output.Format(c.format).ForPeople():
		return nil
	}
	who := make([]string, 0, len(k.Waits))
	for _, w := range k.Waits {
		who = append(who, w.Node)
	}
	line := fmt.Sprintf("%s %s", time.Now().Format(time.TimeOnly), k.Step)
	if len(who) > 0 {
		line += ": waiting for " + strings.Join(who, ", ")
	} else {
		line += ": done on all nodes"
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), line)
	return err
}

func (c *ctl) rotated(cmd *cobra.Command, k admin.Keys) error {
	if c.format == string(output.JSONFormat) {
		return safejson.NewEncoder(cmd.OutOrStdout()).Encode(k)
	}
	t := output.Table{Head: []string{"AUTHORITY", "EXPIRES"}, Foot: "the cluster has new keys; the old ones are no longer valid"}
	t.Row(k.Authority, k.Expires.Local().Format(time.DateTime))
	return c.show(cmd, k, t)
}
