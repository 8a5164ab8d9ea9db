package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"murder/cmd/murderctl/output"
	"murder/internal/diskcheck"
)

func newCheck(c *ctl) *cobra.Command {
	return group("check", "See what a machine is good for, before it becomes a node", newCheckDisk(c))
}

func newCheckDisk(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "disk", Short: "Measure how long a disk takes to flush, which every change waits for", Args: cobra.NoArgs,
		Long: "Writes to a file in the directory as a coordinator's log does, and removes it. A node that runs on the same\n" +
			"disk gets slower meanwhile, and is a part of what is measured. Exit 1 if the disk is too slow for a coordinator.",
	}
	dir := dataDirFlag(cmd)
	count := cmd.Flags().Int("count", 500, "how many `flushes`")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *count < 1 || *count > 100_000 {
			return usageError{fmt.Errorf("--count %d: want 1 to 100000", *count)}
		}
		r, err := diskcheck.Run(cmd.Context(), *dir, *count)
		if err != nil {
			return err
		}
		t := output.Table{Head: []string{"FLUSHES", "P50 MS", "P99 MS", "MAX MS"}, Foot: r.Verdict}
		t.Row(r.Flushes, r.P50, r.P99, r.Max)
		if err := c.show(cmd, r, t); err != nil {
			return err
		}
		if !r.OK {
			return exitCode(1)
		}
		return nil
	}
	return cmd
}
