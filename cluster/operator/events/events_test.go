package events

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
)

func TestMergeKeepsTheOrderOfChanges(t *testing.T) {
	for reports, want := range map[string]string{
		"f1:down f2:down f2:up f1:up":               "down[f1 f2] up[f2 f1]",
		"f2:down f2:up f1:down f2:down f1:up f2:up": "down[f2] up[f2] down[f1 f2] up[f1 f2]",
		"f1:down f1:down":                           "down[f1] down[f1]",
	} {
		var list []admin.SiteEvent
		for i, report := range strings.Fields(reports) {
			node, text, _ := strings.Cut(report, ":")
			list = append(list, admin.SiteEvent{At: time.Unix(int64(i), 0), Kind: admin.EventBackend, Subject: "be1", Text: text, Nodes: []string{node}})
		}
		var got []string
		for _, e := range merge(list) {
			got = append(got, fmt.Sprint(e.Text, e.Nodes))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", reports, got, want)
		}
	}
}
