package commands

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

func newConsole(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "console", Short: "Print a one-time login link for this node's web console", Args: cobra.NoArgs,
		Long: "The link is valid for 60 seconds and logs in one browser as an administrator. It works on any node,\n" +
			"also without a quorum.",
		Example: "  murderctl console",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				link, err := admin.CreateConsoleLink.Call(ctx, client, admin.ConsoleLinkRequest{By: operatorName()})
				if refusal := (*admin.Error)(nil); errors.As(err, &refusal) && refusal.Code == http.StatusNotFound {
					refusal.Message, refusal.Hint = "this node does not offer login links here", "use its admin socket"
				}
				if err != nil {
					return err
				}
				if output.Format(c.format) == output.JSONFormat {
					return c.show(cmd, link, output.Table{})
				}
				fmt.Fprintln(cmd.OutOrStdout(), link.URL)
				if output.Format(c.format).ForPeople() {
					cmd.PrintErrln("The link works once, within 60 seconds.")
					if link.Tunnel != "" {
						cmd.PrintErrln("From another host, first run: " + link.Tunnel)
					}
				}
				return nil
			})
		},
	}
}
