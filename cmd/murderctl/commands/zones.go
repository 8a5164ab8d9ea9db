package commands

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/fsm"
)

// zoneRows are the lines of murderctl status about zones, the critical ones first.
func zoneRows(s admin.Status) []string {
	var critical, others []string
	for _, z := range s.Zones {
		row := z.Name + ": its loss would cost " + z.Cost()
		if z.Critical() {
			critical = append(critical, row)
		} else {
			others = append(others, row)
		}
	}

	if len(s.Unzoned) > 0 {
		others = append(others, "in no zone: "+admin.Few(s.Unzoned))
	}
	return append(critical, others...)
}

// addZoneColumn extends a table by one zone for each row, unless all are empty.
func addZoneColumn(t *output.Table, zones []string) {
	if !slices.ContainsFunc(zones, func(zone string) bool { return zone != "" }) {
		return
	}

	t.Head = append(t.Head, "ZONE")
	for i, zone := range zones {
		t.Rows[i] = append(t.Rows[i], zone)
	}
}

// checkZoneFlag refuses --zone before cluster version 6. The node may still run 0.4.0, which would ignore it and report success.
func (c *ctl) checkZoneFlag(cmd *cobra.Command, _ []string) error {
	if zone, _ := cmd.Flags().GetString("zone"); zone == "" {
		return nil
	}

	return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
		s, err := client.Status(ctx)
		if err != nil || s.ClusterID == "" || s.Version >= fsm.Version6 {
			return err
		}
		return &admin.Error{
			Message: fmt.Sprintf("a backend's zone needs cluster version %d, and the cluster is at version %d", fsm.Version6, s.Version),
			Hint:    "upgrade every node, then run murderctl cluster finalize",
		}
	})
}
