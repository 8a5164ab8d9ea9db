package commands

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/consensus/logfile"
	"murder/cmd/murderctl/output"
	"murder/internal/safejson"
)

// What can be done with the log of a coordinator that is stopped.
func newNodeLog(c *ctl) *cobra.Command {
	return group("log", "Inspect and compact the Raft log of a stopped coordinator", newLogShow(c), newLogVerify(c), newLogCompact(c))
}

func newLogShow(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "show", Short: "Print entries of the Raft log", Args: cobra.NoArgs,
		Long: "Reads the data directory, so murderd must be stopped. Secrets are omitted. -o json prints one object\n" +
			"per line.",
		Example: "  murderctl node log show --from 123456 --limit 20",
	}
	dir := dataDirFlag(cmd)
	from := cmd.Flags().Uint64("from", 0, "start at this `index`; default: the last entries")
	limit := cmd.Flags().Int("limit", 100, "maximum number of `entries`; 0 for all")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		f, err := logfile.Open(*dir)
		if err != nil {
			return err
		}
		defer f.Close()
		start := *from
		if start == 0 && *limit > 0 && f.Last >= uint64(*limit) {
			start = f.Last - uint64(*limit) + 1
		}
		enc := safejson.NewEncoder(cmd.OutOrStdout())
		t := output.Table{Head: []string{"INDEX", "TERM", "KIND", "AT", "BYTES", "WHAT"}}
		shown := 0
		f.Each(start, func(e logfile.Entry) bool {
			if c.format == string(output.JSONFormat) {
				err = enc.Encode(e)
			} else {
				t.Row(e.Index, e.Term, e.Kind, stamp(e.At), e.Octets, gist(e))
			}
			shown++
			return err == nil && (*limit == 0 || shown < *limit)
		})
		if err != nil || c.format == string(output.JSONFormat) {
			return err
		}
		t.Foot = fmt.Sprintf("the log has entries %d to %d", f.First, f.Last)
		return c.show(cmd, nil, t)
	}
	return cmd
}

func stamp(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Local().Format(time.DateTime)
}

// gist is an entry in a few words.
func gist(e logfile.Entry) string {
	if e.Damage != "" {
		return "DAMAGED: " + e.Damage
	}
	var words []string
	for _, cmd := range e.Commands[:min(len(e.Commands), 3)] {
		words = append(words, strings.Join(strings.Fields(cmd.Type+" "+cmd.Name+" "+cmd.What), " "))
	}
	if more := len(e.Commands) - len(words); more > 0 {
		words = append(words, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(words, "; ")
}

func newLogVerify(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "verify", Short: "Check the Raft log for corruption", Args: cobra.NoArgs,
		Long: "Reads the data directory, so murderd must be stopped. Exits with 1 if an entry is corrupt. murderd\n" +
			"runs the same check when it starts.",
		Example: "  murderctl node log verify",
	}
	dir := dataDirFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		f, err := logfile.Open(*dir)
		if err != nil {
			return err
		}
		defer f.Close()
		r := f.Verify()
		t := output.Table{Head: []string{"WHAT", "VALUE"}, Foot: "the log is intact"}
		t.Row("first index", r.First)
		t.Row("last index", r.Last)
		t.Row("newest snapshot", r.Snapshot)
		t.Row("entries", r.Entries)
		t.Row("commands", r.Commands)
		t.Row("damaged", r.Damaged)
		for _, e := range r.Damage {
			t.Row(fmt.Sprintf("entry %d", e.Index), e.Damage)
		}
		if r.Damaged > 0 {
			t.Foot = "the log is corrupt: run murderctl node remove for this node on another coordinator, empty its data directory, and join it again"
		}
		if err := c.show(cmd, r, t); err != nil {
			return err
		}
		if r.Damaged > 0 {
			return exitCode(1)
		}
		return nil
	}
	return cmd
}

func newLogCompact(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "compact", Short: "Shrink the Raft log file", Args: cobra.NoArgs,
		Long: "The file never shrinks automatically. This command writes a compact copy and then replaces the old\n" +
			"file, so it needs free disk space for the live entries. murderd must be stopped.",
		Example: "  murderctl node log compact",
	}
	dir := dataDirFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s, err := logfile.Compact(*dir)
		if err != nil {
			return err
		}
		t := output.Table{Head: []string{"BYTES BEFORE", "AFTER"}}
		t.Row(s.Before, s.After)
		return c.show(cmd, s, t)
	}
	return cmd
}
