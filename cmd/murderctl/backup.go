package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backup"
	"murder/cluster/operator"
	"murder/cmd/murderctl/output"
)

func newBackup(c *ctl) *cobra.Command {
	return group("backup", "Save, verify and restore backups of the map", newBackupSave(c), newBackupInspect(c), newBackupVerify(c), newBackupExport(), newBackupDiff(c), newBackupRestore(c))
}

func newBackupSave(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "save FILE", Short: "Save a backup of the cluster state", Args: cobra.ExactArgs(1),
		Long: "The backup has checksums, which are verified whenever it is read. It contains hashes of join tokens\n" +
			"and of the backends' passwords, but no keys. \"{index}\" in FILE is replaced by the log\n" +
			"index of the backup.",
		Example: "  murderctl backup save /var/backups/murder-{index}.snapshot",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, arrived func()) error {
				begun := time.Now()
				s, err := saveBackup(ctx, client, args[0], arrived)
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"FILE", "INDEX", "BYTES"}, Foot: fmt.Sprintf("saved in %v", time.Since(begun).Round(time.Millisecond))}
				t.Row(s.File, s.Index, s.Octets)
				return c.show(cmd, s, t)
			})
		},
	}
	return cmd
}

func saveBackup(ctx context.Context, client *admin.Client, path string, arrived func()) (backup.Saved, error) {
	return backup.Save(path, func(w io.Writer) error { return client.Backup(ctx, movingWriter{w, arrived}) })
}

func newBackupRestore(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Restore the map from a backup", Args: cobra.ExactArgs(1),
		Long: "Shows what would change, and applies it with --yes. Names that are being created or moved, or that\n" +
			"change after the plan, are left alone. With move.authname, the cluster then compares the map with\n" +
			"the backends at once; otherwise follow docs/recovery.md. The audit log and the locks of users are\n" +
			"kept. A new cluster gets those of the backup.",
		Example: "  murderctl backup restore map.snapshot\n" +
			"  murderctl backup restore map.snapshot --yes",
	}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, moved func()) error {
			report, err := restore(ctx, client, args[0], false, 0, moved)
			if err != nil {
				return err
			}
			plan := operator.RestoreChanges(report)
			if err := c.confirm(cmd, *yes, &plan, report); err != nil {
				return err
			}
			if report, err = restore(ctx, client, args[0], true, plan.AsOf, moved); err != nil {
				return err
			}
			t := output.Table{Head: []string{"ADDED", "CHANGED", "DELETED", "LEFT ALONE"}}
			t.Row(report.Adds, report.Changes, report.Deletes, report.Skipped)
			if n := report.Skipped; n > 0 && len(report.LeftAlone) > 0 {
				t.Foot = "skipped because they are being changed, or the backup has them on a backend that is fenced, removed or a replica: " + strings.Join(report.LeftAlone, ", ")
				if n > len(report.LeftAlone) {
					t.Foot += ", ..."
				}
			}
			return c.show(cmd, report, t)
		})
	}
	return cmd
}

func restore(ctx context.Context, client *admin.Client, path string, apply bool, asOf uint64, moved func()) (admin.RestoreReport, error) {
	f, err := os.Open(path)
	if err != nil {
		return admin.RestoreReport{}, fmt.Errorf("restoring: %w", err)
	}
	defer f.Close()
	return client.Restore(ctx, movingReader{f, moved}, apply, asOf)
}
