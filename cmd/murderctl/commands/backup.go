package commands

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backup"
	"murder/cluster/operator"
	"murder/cmd/murderctl/output"
	"murder/fsm"
)

func newBackup(c *ctl) *cobra.Command {
	return group("backup", "Back up and restore the map and the mail", newBackupSave(c), newBackupInspect(c), newBackupVerify(c), newBackupExport(), newBackupDiff(c), newBackupRestore(c),
		newBackupMail(c))
}

func newBackupSave(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "save FILE", Short: "Save a backup of the cluster state", Args: cobra.ExactArgs(1),
		Long: "The backup has checksums, which are verified whenever it is read. It contains hashes of join tokens\n" +
			"and of the backends' passwords, but no keys. \"{index}\" in FILE is replaced by the log\n" +
			"index of the backup.\n\n" +
			"A regular file is replaced atomically. If FILE is \"-\" (standard output), a pipe or a device, the\n" +
			"backup is written to it and the report goes to standard error. If the node sends a truncated or\n" +
			"corrupt backup, the command writes nothing and exits with 1.",
		Example: "  murderctl backup save /var/backups/murder-{index}.snapshot\n" +
			"  murderctl backup save - | ssh vault.example.org 'cat >map.snapshot'",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var s backup.Saved
			begun, report := time.Now(), cmd.OutOrStdout()
			if isStream(args[0]) {
				err = writeStream(cmd, args[0], func(w io.Writer) (err error) {
					if report = cmd.ErrOrStderr(); sameFile(w, report) { // after 2>&1 it would corrupt the backup
						report = io.Discard
					}
					s, err = c.pipeBackup(cmd, w)
					s.File = args[0]
					return err
				})
			} else {
				err = c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, arrived func()) (err error) {
					s, err = backup.Save(args[0], backupSource(ctx, client, arrived))
					return err
				})
			}
			if err != nil {
				return err
			}
			t := output.Table{Head: []string{"FILE", "INDEX", "BYTES"}, Foot: fmt.Sprintf("saved in %v", time.Since(begun).Round(time.Millisecond))}
			t.Row(s.File, s.Index, s.Octets)
			return output.Print(report, output.Format(c.format), s, t)
		},
	}
	return cmd
}

func backupSource(ctx context.Context, client *admin.Client, arrived func()) func(io.Writer) error {
	return func(w io.Writer) error { return client.Backup(ctx, movingWriter{w, arrived}) }
}

// pipeBackup writes a backup to w. The timeout applies to the node, not to the reader of w.
func (c *ctl) pipeBackup(cmd *cobra.Command, w io.Writer) (s backup.Saved, err error) {
	if isTerminal(w) {
		return s, usageError{errors.New("a backup is binary and is not written to a terminal: redirect the output, or name a file")}
	}
	var data []byte
	err = c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, arrived func()) (err error) {
		data, s, err = backup.Fetch(backupSource(ctx, client, arrived))
		return err
	})
	if err != nil {
		return s, err
	}
	if _, err := w.Write(data); err != nil {
		return s, fmt.Errorf("the backup is incomplete, so discard it: %w", err)
	}
	return s, nil
}

func newBackupRestore(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Restore the map from a backup", Args: cobra.ExactArgs(1),
		Long: "Shows what would change, and applies it with --yes. Names that are being created or moved, or that\n" +
			"change after the plan, are left alone. With move.authname, the cluster then compares the map with\n" +
			"the backends at once; otherwise follow docs/runbooks/recovery.md#restore-the-map. The audit log and the\n" +
			"locks of users are kept. A new cluster gets those of the backup.\nFILE may be a pipe, or \"-\" for standard input.",
		Example: "  murderctl backup restore map.snapshot\n" +
			"  murderctl backup restore map.snapshot --yes",
	}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		from, closeFile, err := openRereadable(cmd, args[0])
		if err != nil {
			return fmt.Errorf("restoring: %w", err)
		}
		defer closeFile()
		return c.restoreMap(cmd, from, *yes)
	}
	return cmd
}

func (c *ctl) restoreMap(cmd *cobra.Command, from io.ReaderAt, yes bool) error {
	return c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, moved func()) error {
		report, err := client.Restore(ctx, movingReader{io.NewSectionReader(from, 0, math.MaxInt64), moved}, false, 0)
		if err != nil {
			return err
		}
		plan := operator.RestoreChanges(report)
		if err := c.confirm(cmd, yes, &plan, report); err != nil {
			return err
		}
		if report, err = client.Restore(ctx, movingReader{io.NewSectionReader(from, 0, math.MaxInt64), moved}, true, plan.AsOf); err != nil {
			return err
		}
		t := output.Table{Head: []string{"ADDED", "CHANGED", "DELETED", "LEFT ALONE"}}
		t.Row(report.Adds, report.Changes, report.Deletes, report.Skipped)
		if n := report.Skipped; n > 0 && len(report.LeftAlone) > 0 {
			t.Foot = "skipped because they are being changed, or the backup has them on a backend that is fenced, removed or a replica: " + admin.Examples(report.LeftAlone, n)
		}
		return c.show(cmd, report, t)
	})
}

// openRereadable opens a backup that is sent twice: for the plan, and to apply it. A stream is read into memory, and checked on
// the way so that a wrong one does not fill it.
func openRereadable(cmd *cobra.Command, path string) (r io.ReaderAt, closeFile func(), err error) {
	if !isStream(path) {
		f, err := os.Open(path)
		return f, func() { f.Close() }, err
	}
	r, err = readInput(cmd, path, func(r io.Reader) (io.ReaderAt, error) {
		var data bytes.Buffer
		_, err := fsm.CheckSnapshot(io.TeeReader(r, &data))
		return bytes.NewReader(data.Bytes()), err
	})
	return r, func() {}, err
}
