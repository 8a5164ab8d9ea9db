package commands

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/members/jointoken"
	"murder/cmd/murderctl/nodesetup"
	"murder/cmd/murderctl/output"
	"murder/internal/config"
)

func newNodeSetup(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "setup {--init | TOKEN}", Short: "Start a new coordinator or frontend, and create or join the cluster", Args: cobra.MaximumNArgs(1),
		Long: "Run this as root, once " + config.DefaultFile + " exists. It generates a self-signed certificate if\n" +
			"the configured one is missing, starts murderd, and waits until the node is ready.\n\n" +
			"Use --init on the first coordinator of a new site only. It also generates the backends' passwords.\n" +
			"Other nodes need copies of those, and a token from \"cluster token create\". It is safe to repeat.",
		Example: "  murderctl node setup --init\n  murderctl node setup murder-join-eyJj...",
	}
	first := cmd.Flags().Bool("init", false, "create a new cluster, as \"cluster init\" does")
	file := cmd.Flags().String("token-file", "", "read TOKEN from this `file`, or - for standard input, to keep it out of the process list")

	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		token, joins := "", len(args) > 0 || *file != ""
		if joins == *first {
			return usageError{errors.New("give --init on the first coordinator of a new site, and a token on any other node")}
		}
		if joins {
			if token, err = readToken(cmd, *file, args); err != nil {
				return err
			}
			if _, err := jointoken.Parse(token); err != nil {
				return err
			}
		}
		if os.Geteuid() != 0 {
			return errors.New("this command creates files and starts a service: run it as root")
		}

		if !cmd.Flags().Changed("timeout") {
			c.timeout = 5 * time.Minute
		}
		return c.ask(cmd, func(ctx context.Context, client *admin.Client) error { return c.setUpNode(ctx, cmd, client, token) })
	}
	return cmd
}

// setUpNode creates a cluster if there is no token.
func (c *ctl) setUpNode(ctx context.Context, cmd *cobra.Command, client *admin.Client, token string) error {
	created, err := nodesetup.CreateFiles(config.DefaultFile, token == "")
	for _, path := range created {
		cmd.PrintErrln("created", path)
	}
	if err != nil {
		return err
	}

	_, wasStopped := client.Status(ctx)
	if err := nodesetup.Start(ctx); err != nil {
		return err
	}
	before, err := client.Status(ctx)
	switch {
	case err != nil:
	case token != "":
		_, err = admin.JoinCluster.Call(ctx, client, admin.JoinRequest{Token: token, Timeout: time.Minute})
	case before.ClusterID == "" || isSecondCluster(before): // the node refuses the latter, and says what to do
		_, err = admin.InitCluster.Call(ctx, client, admin.InitRequest{})
	}
	if err != nil {
		return err
	}

	cmd.PrintErrln("waiting until the node is ready")
	if err := await(ctx, client, []string{"leader", "ready"}); err != nil {
		return err
	}
	changed := len(created) > 0 || wasStopped != nil || before.ClusterID == ""
	return c.show(cmd, admin.ChangeCheck{Changed: changed}, output.Table{Foot: fmt.Sprintf("%s is ready", before.Node)})
}
