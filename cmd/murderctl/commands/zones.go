package commands

import (
	"slices"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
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
