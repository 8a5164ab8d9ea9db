package commands

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

func newMailboxSearch(c *ctl) *cobra.Command {
	var q admin.SearchQuery
	cmd := &cobra.Command{
		Use: "search TEXT", Short: "Find users and shared folders by a part of their name", Args: cobra.ExactArgs(1),
		Long: "TEXT may also be a mailbox name or a mail address. Names that begin with it come first. In a large\n" +
			"map, a new name is found by its beginning at once, and by other parts within 5 minutes.",
		Example: "  murderctl mailbox search smith\n" +
			"  murderctl mailbox search jane@example.org",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				q.Text = args[0]
				found, err := admin.Search.WithQuery(q.Values()).Do(ctx, client)
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"NAME", "USER", "STATE", "SERVER", "FOLDERS"}}
				for _, hit := range found.Hits {
					t.Row(hit.Mailbox.Name, hit.User, mailboxState(hit.Mailbox), hit.Mailbox.Server, hit.Folders)
				}
				if len(found.Hits) == 0 {
					t.Foot = c.nothingFound(cmd, "users or shared folders")
				}
				if found.More {
					t.Foot = fmt.Sprintf("there are more: --offset %d", q.Offset+len(found.Hits))
				}
				if found.Partial {
					cmd.PrintErrln("warning: the result may be incomplete: repeat the search in a moment, or narrow it")
				}
				return c.show(cmd, found, t)
			})
		},
	}
	cmd.Flags().StringVar(&q.Server, "server", "", "only at this `backend`")
	cmd.Flags().StringVar(&q.State, "state", "", "only mailboxes in this `state`: reserved, conflict or missing")
	cmd.Flags().IntVar(&q.Offset, "offset", 0, "`number` of hits to skip")
	return cmd
}
