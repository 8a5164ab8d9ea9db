package commands

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/cmd/murderctl/output"
)

const checkUsage = "only report whether the command would change anything"

// reportsChange prepares a command for configuration management: it adds --check, and the field changed to its JSON result.
func (c *ctl) reportsChange(cmd *cobra.Command, wouldChange func(args []string) (bool, error)) *cobra.Command {
	check, run := cmd.Flags().Bool("check", false, checkUsage), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*check && output.Format(c.format) != output.JSONFormat {
			return run(cmd, args)
		}

		changed, err := wouldChange(args)
		switch {
		case !*check:
			c.changed = new(changed || err != nil) // an older node may not know the query
			return run(cmd, args)
		case err != nil:
			return err
		}
		return c.showChange(cmd, admin.ChangeCheck{Changed: changed})
	}
	return cmd
}

func (c *ctl) showChange(cmd *cobra.Command, result admin.ChangeCheck) error {
	verdict := "nothing would change"
	switch {
	case result.NeedsToken:
		verdict = "this server has not joined, and needs a token"
	case result.Changed:
		verdict = "this would make changes"
	}
	return c.show(cmd, result, output.Table{Rows: [][]string{{verdict}}})
}

// withChanged adds the field changed to a JSON object. A plan has that field already, and keeps it.
func withChanged(object []byte, changed bool) (fields map[string]json.RawMessage, err error) {
	if err := json.Unmarshal(object, &fields); err != nil || fields["changed"] != nil {
		return fields, err
	}
	fields["changed"], err = json.Marshal(changed)
	return fields, err
}

// activePair returns the pair in service that a server belongs to, or a zero status.
func (c *ctl) activePair(cmd *cobra.Command, server string) (pair pairstatus.Status, err error) {
	err = c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
		pairs, err := failover.ListPairs.Do(ctx, client)
		i := slices.IndexFunc(pairs, func(p pairstatus.Status) bool {
			return p.State == pairstatus.StateActive && (strings.EqualFold(p.Backend, server) || strings.EqualFold(p.Replica, server))
		})
		if i >= 0 {
			pair = pairs[i]
		}
		return err
	})
	return pair, err
}
