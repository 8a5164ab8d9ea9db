package commands

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"murder/cluster/backup"
	"murder/cmd/murderctl/output"
	"murder/fsm"
)

// What can be done with a backup without a cluster.

func newBackupInspect(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "inspect FILE", Short: "Show the header of a backup", Args: cobra.ExactArgs(1),
		Long:    "Reads only the start of the file. Use \"backup verify\" to check all of it.",
		Example: "  murderctl backup inspect map.snapshot",
		RunE: func(cmd *cobra.Command, args []string) error {
			i, err := readInput(cmd, args[0], backup.Inspect)
			if err != nil {
				return err
			}
			i.File = args[0]
			return c.show(cmd, i, backupTable(i))
		},
	}
}

func newBackupVerify(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE", Short: "Check a backup for corruption", Args: cobra.ExactArgs(1),
		Long: "Reads the whole file and verifies its checksums, counts and digest. Exits with 1 if it is corrupt.\n" +
			"FILE may be a pipe, or \"-\" for standard input.",
		Example: "  murderctl backup verify map.snapshot",
		RunE: func(cmd *cobra.Command, args []string) error {
			i, err := readInput(cmd, args[0], backup.Verify)
			if err != nil {
				return err
			}
			i.File = args[0]
			t := backupTable(i)
			t.Row("reservations", i.Reservations)
			t.Row("conflicts", i.Conflicts)
			t.Row("nodes", join(i.Nodes...))
			t.Foot = "the file is intact"
			return c.show(cmd, i, t)
		},
	}
}

func backupTable(i backup.Info) output.Table {
	t := output.Table{Head: []string{"WHAT", "VALUE"}}
	t.Row("cluster", i.ClusterID)
	t.Row("index", i.Index)
	t.Row("digest", i.Digest)
	t.Row("cluster version", i.Version)
	t.Row("mailboxes", i.Mailboxes)
	return t
}

func newBackupExport() *cobra.Command {
	var format, to string
	cmd := &cobra.Command{
		Use: "export FILE --format FORMAT", Short: "Export the mailboxes of a backup as text", Args: cobra.ExactArgs(1),
		Long: "The format ctl_mboxlist is the text format of \"ctl_mboxlist -d\". A Cyrus master loads it with\n" +
			"\"ctl_mboxlist -u\", or with \"-u -L\" from version 3.6. The format jsonl has one JSON object per line,\n" +
			"like \"mailbox list -o json\".",
		Example: "  murderctl backup export map.snapshot --format ctl_mboxlist --to mailboxes.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			write, ok := map[string]func(*fsm.View, io.Writer) error{"ctl_mboxlist": backup.ExportMboxlist, "jsonl": backup.ExportJSON}[format]
			if !ok {
				return usageError{fmt.Errorf("unknown format %q: want ctl_mboxlist or jsonl", format)}
			}
			v, err := readInput(cmd, args[0], backup.Read)
			if err != nil {
				return err
			}
			fill := func(out io.Writer) error {
				w := bufio.NewWriter(out)
				if err := write(v, w); err != nil {
					return err
				}
				return w.Flush()
			}
			if path := cmp.Or(to, stdio); isStream(path) {
				return writeStream(cmd, path, fill)
			}
			f, err := os.Create(to)
			if err != nil {
				return err
			}
			return errors.Join(fill(f), f.Close())
		},
	}
	cmd.Flags().StringVar(&format, "format", "", "`format`: ctl_mboxlist or jsonl")
	cmd.Flags().StringVar(&to, "to", "", "`file` to write instead of standard output")
	_ = cmd.MarkFlagRequired("format") // the flag exists
	return cmd
}
