package commands

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backup"
	"murder/cmd/murderctl/output"
)

func newBackupDiff(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "diff FILE DUMP", Short: "Compare a backup with the map of a Cyrus MUPDATE master", Args: cobra.ExactArgs(2),
		Long: "DUMP is the output of \"ctl_mboxlist -d\" on the master, from any Cyrus version; \"-\" is standard\n" +
			"input. Exits with 1 if the maps differ in more than partitions.",
		Example: "  murderctl backup diff map.snapshot master.dump\n" +
			"  ssh mupdate.example.org \"su cyrus -s /bin/sh -c '/usr/lib/cyrus/bin/ctl_mboxlist -d'\" | murderctl backup diff map.snapshot -",
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == stdio && args[1] == stdio {
				return usageError{errors.New("only one of FILE and DUMP can be standard input")}
			}
			v, err := readInput(cmd, args[0], backup.Read)
			if err != nil {
				return err
			}
			d, err := readInput(cmd, args[1], func(r io.Reader) (backup.Comparison, error) { return backup.Compare(v, r) })
			if err != nil {
				return err
			}
			t := output.Table{Head: []string{"DIFFERENCE", "MAILBOXES", "SUCH AS"}, Foot: fmt.Sprintf("%s here, %d there", admin.Count(d.Here, "mailbox"), d.There)}
			if d.NoServer > 0 {
				t.Foot += fmt.Sprintf("; servers cannot be compared for %d: the dump names none", d.NoServer)
			}
			for _, kind := range []struct {
				what string
				of   backup.Difference
			}{{"only here", d.OnlyHere}, {"only there", d.OnlyThere}, {"other server", d.Server}, {"other ACL", d.ACL}, {"only the partition", d.Partition}} {
				t.Row(kind.what, kind.of.Count, strings.Join(kind.of.Names[:min(3, len(kind.of.Names))], ", "))
			}
			if err := c.show(cmd, d, t); err != nil {
				return err
			}
			if !d.Equal() {
				return exitCode(1)
			}
			return nil
		},
	}
}
