package commands

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/members/jointoken"
	"murder/cmd/murderctl/output"
)

func newToken(c *ctl) *cobra.Command {
	return group("token", "Manage join tokens", newTokenCreate(c), newTokenList(c), newTokenRevoke(c))
}

func newTokenCreate(c *ctl) *cobra.Command {
	var req admin.TokenRequest
	cmd := &cobra.Command{
		Use: "create", Short: "Create a join token", Args: cobra.NoArgs,
		Long:    "The token is one line, and is a secret. Run this on a coordinator.",
		Example: "  murderctl cluster token create --role frontend --uses 4 --lifetime 24h",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				a, err := admin.CreateToken.Call(ctx, client, req)
				if err != nil {
					return err
				}
				if output.Format(c.format).ForPeople() {
					next := "murderctl cluster join TOKEN"
					if a.Role != "agent" {
						next = "murderctl node setup TOKEN, or if murderd is running: " + next
					}
					cmd.PrintErrf("for %d %s(s) until %s; on each: %s\n", a.Uses, a.Role, a.Expires.Local().Format(time.DateTime), next)
					cmd.Println(a.Token)
					return nil
				}
				return c.show(cmd, a, output.Table{Rows: [][]string{{a.Token}}})
			})
		},
	}
	cmd.Flags().StringVar(&req.Role, "role", "", "`role` of the joining node: coordinator, frontend or agent")
	cmd.Flags().IntVar(&req.Uses, "uses", 1, "number of nodes that can join with it")
	cmd.Flags().DurationVar(&req.Lifetime, "lifetime", time.Hour, "time until the token expires")
	_ = cmd.MarkFlagRequired("role") // the flag exists
	return cmd
}

func newTokenList(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the valid join tokens", Args: cobra.NoArgs,
		Example: "  murderctl cluster token list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				tokens, err := admin.ListTokens.Do(ctx, client)
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"ID", "ROLE", "USES LEFT", "USED BY", "EXPIRES"}}
				for _, k := range tokens {
					t.Row(k.ID, k.Role, k.UsesLeft, strings.Join(k.UsedBy, ","), k.Expires.Local().Format(time.DateTime))
				}
				return c.show(cmd, tokens, t)
			})
		},
	}
}

// maxTokenID is longer than any ID, and shorter than any token.
const maxTokenID = 64

func newTokenRevoke(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke a join token", Args: cobra.ExactArgs(1),
		Long: "ID is from \"cluster token list\", or is the whole token. Nodes that joined with the token stay\n" +
			"members. Run this on a coordinator.",
		Example: "  murderctl cluster token revoke 3f9a1c2e",
		RunE: func(cmd *cobra.Command, args []string) error {
			id := args[0]
			if len(id) > maxTokenID { // the token itself, whose secret must not reach the audit log
				token, err := jointoken.Parse(id)
				if err != nil {
					return err
				}
				id = token.ID
			}
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				if _, err := admin.RevokeToken.At(id).Do(ctx, client); err != nil {
					return err
				}
				c.done(cmd, "token %s is revoked; nodes that joined with it remain members", id)
				return nil
			})
		},
	}
}
