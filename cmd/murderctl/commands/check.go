package commands

import (
	"fmt"

	"github.com/spf13/cobra"

	"murder/cmd/murderctl/output"
	"murder/internal/diskcheck"
)

func newCheckDisk(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "check-disk", Short: "Measure a disk's fsync latency", Args: cobra.NoArgs,
		Long: "Every write to the map waits for an fsync on the coordinators. This command writes a temporary file\n" +
			"in the same way. A node that uses the same disk slows down meanwhile, and affects the result. Exits\n" +
			"with 1 if the disk is too slow for a coordinator.",
		Example: "  murderctl node check-disk --data-dir /var/lib/murder",
	}
	dir := dataDirFlag(cmd)
	count := cmd.Flags().Int("count", 500, "number of `flushes` to measure")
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
