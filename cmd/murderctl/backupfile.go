package main

import (
	"bufio"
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
		Use: "inspect FILE", Short: "Say what a backup is of, reading only its beginning", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			i, err := backup.Inspect(args[0])
			if err != nil {
				return err
			}
			return c.show(cmd, i, backupTable(i))
		},
	}
}

func newBackupVerify(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE", Short: "Read a whole backup and check it", Args: cobra.ExactArgs(1),
		Long: "Checksums, counts and the digest must be right. Exit 1 if the file is damaged.",
		RunE: func(cmd *cobra.Command, args []string) error {
			i, err := backup.Verify(args[0])
			if err != nil {
				return err
			}
			t := backupTable(i)
			t.Row("reservations", i.Reservations)
			t.Row("conflicts", i.Conflicts)
			t.Row("nodes", join(i.Nodes...))
			t.Foot = "the file is whole"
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
		Use: "export FILE --format FORMAT", Short: "Write the mailboxes of a backup as text", Args: cobra.ExactArgs(1),
		Long: "ctl_mboxlist is the text of Cyrus's ctl_mboxlist -d, which a Cyrus master before 3.6 reads with -u and a\n" +
			"later one with -u -L; jsonl is one JSON object a line, as of mailbox list -o json.",
		RunE: func(cmd *cobra.Command, args []string) error {
			write, ok := map[string]func(*fsm.View, io.Writer) error{"ctl_mboxlist": backup.ExportMboxlist, "jsonl": backup.ExportJSON}[format]
			if !ok {
				return usageError{fmt.Errorf("unknown format %q: want ctl_mboxlist or jsonl", format)}
			}
			v, err := backup.Read(args[0])
			if err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			if to != "" {
				f, err := os.Create(to)
				if err != nil {
					return err
				}
				defer f.Close()
				out = f
			}
			w := bufio.NewWriter(out)
			if err := write(v, w); err != nil {
				return err
			}
			return w.Flush()
		},
	}
	cmd.Flags().StringVar(&format, "format", "", "`format`: ctl_mboxlist or jsonl")
	cmd.Flags().StringVar(&to, "to", "", "`file` to write instead of standard output")
	cmd.MarkFlagRequired("format")
	return cmd
}
