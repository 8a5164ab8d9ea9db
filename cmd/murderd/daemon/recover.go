package daemon

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"murder/cluster"
	"murder/internal/atomicfile"
	"murder/internal/safejson"
)

// newRecover is the way back from a quorum that is lost for good. It works on the data directory of a
// stopped coordinator, because there is no cluster to ask.
func newRecover() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover [FILE...]",
		Short: "Recover from a permanent loss of quorum",
		Long: "Makes this stopped coordinator the only voter. First stop murderd on every surviving coordinator,\n" +
			"and run \"recover --json\" on each. Given those files, the command shows which coordinator is the most\n" +
			"up to date: the one with the highest term, then the highest index. Run it there with the files of\n" +
			"the others and --yes.\n\n" +
			"Log entries that were not yet committed may become committed. The other coordinators must be emptied\n" +
			"and joined again; with their old data they are refused. Frontends reconnect automatically.",
		Example: "  murderd recover --yes               # on the only survivor\n" +
			"  murderd recover --json >c3.json     # with two survivors: on c3\n" +
			"  murderd recover c3.json             # on c2: shows which one to recover\n" +
			"  murderd recover c3.json --yes       # on c2, if it is that one",
	}
	file := configFlag(cmd)
	yes := cmd.Flags().Bool("yes", false, "apply the recovery")
	force := cmd.Flags().Bool("force", false, "recover here even if another coordinator is ahead; its extra writes are lost")
	asJSON := cmd.Flags().Bool("json", false, "print this node's state as a FILE for the others, and change nothing")
	format := cmd.Flags().StringP("output", "o", "table", "output `format` of the plan: table or json")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if *format != "table" && *format != "json" {
			return usageError{fmt.Errorf("unknown output format %q: want table or json", *format)}
		}
		cfg, err := load(*file)
		if err != nil {
			return err
		}
		d := &daemon{cfg: cfg}
		c := cluster.Config{
			NodeID: cfg.Node.ID, DataDir: cfg.Node.DataDir, Role: cluster.Role(cfg.Node.Role),
			Listen: cfg.Cluster.Listen, Advertise: d.advertise(cfg.Cluster.Listen, cfg.Cluster.Advertise),
		}
		// Root does this for a service that is somebody else.
		defer func() { err = errors.Join(err, atomicfile.GiveTree(cfg.Node.DataDir)) }()
		here, err := cluster.Inspect(c)
		if err != nil {
			return fmt.Errorf("%w; murderd must not be running on this data directory", err)
		}
		out := cmd.OutOrStdout()
		if *asJSON {
			return safejson.NewEncoder(out).Encode(here)
		}
		others, err := survivors(args, here)
		if err != nil {
			return err
		}
		plan := cluster.PlanRecovery(here, others)
		if *format == "json" {
			stdout := out
			defer func() { err = errors.Join(err, safejson.NewEncoder(stdout).Encode(plan)) }()
			out = cmd.ErrOrStderr()
		}
		printRecovery(out, plan)
		switch {
		case plan.Furthest != here.NodeID && !*force:
			fmt.Fprintf(out, "Nothing was changed. Continue on %s: it has entries that %s lacks.\n", plan.Furthest, here.NodeID)
			if *yes {
				return fmt.Errorf("node %s does not have the newest copy of the map: run this on %s, or use --force if that node is lost too", here.NodeID, plan.Furthest)
			}
			return nil
		case !*yes && len(others) == 0:
			fmt.Fprintln(out, "Nothing was changed. If no other coordinator has a higher term and index: murderd recover --yes")
			return nil
		case !*yes:
			fmt.Fprintf(out, "Nothing was changed. If these are all surviving coordinators, continue here: repeat with --yes\n")
			return nil
		}
		if _, err = cluster.Recover(c); err != nil {
			return err
		}
		plan.Applied = true
		fmt.Fprintf(out, "%s is now the only voter. Next: start murderd, empty %s on the other coordinators, and join them again\n",
			here.NodeID, cfg.Node.DataDir)
		return nil
	}
	return cmd
}

// survivors reads what other coordinators wrote.
func survivors(files []string, here cluster.Survivor) ([]cluster.Survivor, error) {
	list := []cluster.Survivor{}
	for _, f := range files {
		data, err := os.ReadFile(f)
		var s cluster.Survivor
		if err == nil {
			err = json.Unmarshal(data, &s)
		}
		switch {
		case err != nil:
			return nil, fmt.Errorf("reading %s: %w", f, err)
		case s.NodeID == "":
			return nil, fmt.Errorf("%s is not output of murderd recover --json", f)
		case s.ClusterID != here.ClusterID:
			return nil, fmt.Errorf("%s is from cluster %s, but this node belongs to %s", f, s.ClusterID, here.ClusterID)
		case s.NodeID == here.NodeID:
			return nil, fmt.Errorf("%s is from this node itself", f)
		}
		list = append(list, s)
	}
	return list, nil
}

func printRecovery(out io.Writer, r cluster.RecoveryPlan) {
	fmt.Fprintf(out, "cluster %s\n", r.ClusterID)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tEPOCH\tTERM\tLAST INDEX\tSNAPSHOT AT\t")
	for _, s := range append([]cluster.Survivor{r.Survivor}, r.Others...) {
		mark := ""
		if s.NodeID == r.Furthest {
			mark = "the furthest"
		}
		if s.Diverged {
			mark = strings.TrimPrefix(mark+", its copy of the map has diverged", ", ")
		}
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%s\n", s.NodeID, s.Epoch, s.Term, s.LastIndex, s.SnapshotIndex, mark)
	}
	w.Flush()
}
