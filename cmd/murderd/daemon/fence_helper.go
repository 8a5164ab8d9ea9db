package daemon

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/internal/config"
	"murder/internal/fence"
)

func newFenceHelper() *cobra.Command {
	return &cobra.Command{
		Use: "fence-helper FILE", Short: "Run failover.fence_exec for the daemon, outside its sandbox", Args: cobra.ExactArgs(1), Hidden: true,
		Long:    "murder-fence@.service runs this for one request on standard input. FILE is the configuration.",
		Example: "  murderd fence-helper /etc/murder/murderd.toml",
		RunE: func(cmd *cobra.Command, args []string) error {
			var argv []string
			if cfg, err := config.Load(args[0]); err != nil {
				cmd.PrintErrln("the daemon must run the program itself:", err)
			} else {
				argv = cfg.Failover.FenceExec
			}
			return fence.Serve(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout(), argv)
		},
	}
}

// fenceFindings reports SSH keys in the data directory, which packages up to 0.4.0 made the home of the user murder.
func (d *daemon) fenceFindings() []admin.Finding {
	if len(d.current().Failover.FenceExec) == 0 || os.Getenv(fence.SocketVariable) == "" {
		return nil
	}
	keys := filepath.Join(d.cfg.Node.DataDir, ".ssh")
	if _, err := os.Lstat(keys); err != nil {
		return nil
	}
	return []admin.Finding{{Level: admin.LevelNotice, Kind: "fence-keys", Subject: d.cfg.Node.ID,
		Detail: keys + " is in the data directory: the daemon can read these SSH keys, and emptying the directory deletes them",
		Diagnosis: admin.Diagnose("exposed", "The daemon can read the fence program's SSH keys",
			admin.See("docs/guides/automatic-failover.md#move-the-fence-programs-ssh-keys"))}}
}
