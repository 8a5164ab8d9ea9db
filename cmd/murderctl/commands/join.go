package commands

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/textfile"
)

func newInit(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "init", Short: "Create a new cluster on this node", Args: cobra.NoArgs,
		Long: "The node generates the cluster CA and becomes the leader. Run this on one coordinator. All other\n" +
			"nodes join. The command is refused while another cluster contacts this node as its member, as after a\n" +
			"reinstallation. On a member of the cluster that --id names, it succeeds and changes nothing.",
		Example: "  murderctl cluster init\n  murderctl cluster init --id mail",
	}
	var req admin.InitRequest
	cmd.Flags().StringVar(&req.ClusterID, "id", "", "`name` of the cluster; random if empty")
	cmd.Flags().BoolVar(&req.Force, "force", false, "even if another cluster contacts this node; two clusters for one site make mail bounce")
	anyCluster := cmd.Flags().Bool("if-not-exists", false, "without --id, succeed if this node is already a member of a cluster")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !cmd.Flags().Changed("timeout") {
			c.timeout = time.Minute // with cluster.timing = "wan", listening for another cluster and the election take ten seconds
		}

		return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
			show := func(id, foot string) error {
				return c.show(cmd, admin.InitAnswer{ClusterID: id}, output.Table{Rows: [][]string{{id}}, Head: []string{"CLUSTER"}, Foot: foot})
			}
			if req.ClusterID != "" || *anyCluster {
				s, err := client.Status(ctx)
				switch {
				case err != nil:
					return err
				case s.Refused != "":
					return &admin.Error{Message: s.Refused}
				case isSecondCluster(s): // the node refuses, unless --force is given
				case s.ClusterID != "" && (req.ClusterID == "" || req.ClusterID == s.ClusterID):
					return show(s.ClusterID, "nothing to do: this node is already a member")
				}
			}

			created, err := admin.InitCluster.Call(ctx, client, req)
			if err != nil {
				return err
			}
			return show(created.ClusterID, "next: murderctl cluster token create --role coordinator --uses 2")
		})
	}
	return cmd
}

func isSecondCluster(s admin.Status) bool {
	own, _ := s.Member(s.Node)
	return slices.ContainsFunc(own.Findings, func(f admin.Finding) bool { return f.Kind == admin.KindSecondCluster })
}

// joinGrace lets the node's own timeout come first, because its error names the cause.
const joinGrace = time.Second

func newJoin(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "join TOKEN", Short: "Join this node to a cluster",
		Long: "TOKEN is the line printed by \"murderctl cluster token create\". It contains the addresses of the\n" +
			"cluster. A coordinator starts as a learner, and becomes a voter once it has kept up with the log for\n" +
			"a while. The command fails after --timeout without progress, and is safe to repeat.",
		Example: "  murderctl cluster join --token-file token.txt",
	}
	file := cmd.Flags().String("token-file", "", "read TOKEN from this `file`, or - for standard input, to keep it out of the process list")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if *file != "" {
			return cobra.MaximumNArgs(1)(cmd, args)
		}
		return cobra.ExactArgs(1)(cmd, args)
	}

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		token, err := readToken(cmd, *file, args)
		if err != nil {
			return err
		}
		return c.stream(cmd, c.timeout+joinGrace, func(ctx context.Context, client *admin.Client, _ func()) error {
			if _, err := admin.JoinCluster.Call(ctx, client, admin.JoinRequest{Token: token, Timeout: c.timeout}); err != nil {
				return err
			}
			c.done(cmd, "joined; murderctl node list shows its replication progress")
			return nil
		})
	}
	return cmd
}

func readToken(cmd *cobra.Command, file string, args []string) (string, error) {
	switch {
	case file == "":
		return args[0], nil
	case len(args) > 0:
		return "", usageError{errors.New("give either TOKEN or --token-file, not both")}
	case file == "-":
		text, err := textfile.From(cmd.InOrStdin(), "standard input")
		return string(text), err
	}
	text, err := textfile.Read(file)
	return string(text), err
}
