package commands

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cmd/murderctl/output"
	"murder/internal/backendcheck"
)

func newBackendCordon(c *ctl) *cobra.Command {
	cmd := c.cordonCommand("cordon", "Place no new users on a backend", true, "gets no new users")
	cmd.Long = "Its users stay where they are, and their mail works. \"backend drain\" also moves them away."
	return cmd
}

func newBackendUncordon(c *ctl) *cobra.Command {
	return c.cordonCommand("uncordon", "Place new users on a backend again", false, "is no longer cordoned")
}

func (c *ctl) cordonCommand(verb, short string, cordoned bool, result string) *cobra.Command {
	return &cobra.Command{
		Use: verb + " BACKEND", Short: short, Args: cobra.ExactArgs(1),
		Example: "  murderctl backend " + verb + " be1.example.org",
		RunE: func(cmd *cobra.Command, args []string) error {
			list, err := post(c, cmd, backends.Set, admin.BackendChange{Server: args[0], Drain: &cordoned, By: operatorName()})
			if err != nil {
				return err
			}
			printNotes(cmd, nil, list.Missing)
			for _, b := range list.Backends {
				for _, s := range settingsOf(b, "drain") {
					if s.Source == "file" {
						cmd.PrintErrf("warning: the configuration files of %s set drain for this backend, and take precedence\n", join(s.Nodes...))
					}
				}
			}
			return c.show(cmd, list, output.Table{Foot: args[0] + " " + result})
		},
	}
}

func newBackendReconcile(c *ctl) *cobra.Command {
	var accept []string
	cmd := &cobra.Command{
		Use: "reconcile [BACKEND...]", Short: "Compare the map with the backends now, and repair the map",
		Long: "The cluster also does this automatically, every reconcile.every. No mail is changed. It needs\n" +
			"move.authname on the coordinators; without that, use \"backend resync\". Exits with 1 if a backend\n" +
			"could not be compared, or something needs your attention.",
		Example: "  murderctl backend reconcile be1.example.org",
		RunE: func(cmd *cobra.Command, servers []string) error {
			if len(accept) > 0 && len(servers) != 1 {
				return usageError{errors.New("--accept needs exactly one backend: the one that has the inbox")}
			}
			if len(servers) == 0 {
				err := c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
					list, err := admin.ListBackends.Do(ctx, client)
					for _, b := range list.Backends {
						if b.ReplicaOf == "" && !b.Fenced {
							servers = append(servers, b.Server)
						}
					}
					return err
				})
				if err != nil {
					return err
				}
			}
			t, results, ok := output.Table{Head: []string{"BACKEND", "STATUS", "DETAIL"}}, map[string]backendcheck.Result{}, true
			for _, server := range servers {
				r := c.runRound(cmd, server, accept...)
				results[server], ok = r, ok && r.Status == backendcheck.OK
				t.Row(server, r.Status, r.Detail)
			}
			if err := c.show(cmd, results, t); err != nil || ok {
				return err
			}
			return exitCode(1)
		},
	}
	cmd.Flags().StringArrayVar(&accept, "accept", nil, "unblock this replaced `INBOX`, which gives its mail to the present owner of the name; repeatable")
	return cmd
}
