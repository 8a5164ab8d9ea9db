package status

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
)

func TestLearnersReportMustBeEncodable(t *testing.T) {
	for expires, valid := range map[string]bool{`"2030-01-01T00:00:00Z"`: true, `"2030-01-01T00:00:00+24:00"`: false} {
		var s admin.NodeStatus
		if err := json.Unmarshal([]byte(expires), &s.CertExpires); err != nil {
			t.Fatal(err)
		}
		if _, err := fitReport(s); (err == nil) != valid {
			t.Errorf("%s: %v", expires, err)
		}
	}

	if _, err := fitReport(admin.NodeStatus{Version: strings.Repeat("<", maxReport/2)}); err == nil {
		t.Error("an oversized status was accepted")
	}
}

func TestLearnerWithManyFindingsStillReports(t *testing.T) {
	for _, backends := range []int{0, 300, 500, 5000} {
		s := admin.NodeStatus{ID: "f1", Leader: "c1"}
		for i := range backends {
			s.Findings = append(s.Findings, admin.Finding{
				Level: admin.LevelProblem, Kind: "backend", Subject: fmt.Sprint("be", i), Detail: strings.Repeat("x", 600),
			})
		}
		s.Findings = append(s.Findings, admin.Finding{Level: admin.LevelProblem, Kind: "disk"})

		got, err := fitReport(s)
		if err != nil || got.Leader != "c1" {
			t.Fatalf("%d backends: leader %q, error %v", backends, got.Leader, err)
		}
		if size, _ := reportSize(got); size > maxReport {
			t.Errorf("%d backends: %d bytes", backends, size)
		}
		if !slices.ContainsFunc(got.Findings, func(f admin.Finding) bool { return f.Kind == "disk" }) {
			t.Errorf("%d backends hide the disk", backends)
		}

		kept := len(got.Findings) - 1 // without the disk, or without the notice
		last := got.Findings[kept]
		if backends <= 300 {
			if kept != backends || last.Kind != "disk" {
				t.Errorf("%d backends fit, but %d were kept, and then %+v", backends, kept, last)
			}
			continue
		}
		if want := admin.Count(len(s.Findings)-kept, "finding") + " omitted"; kept < 300 || last.Detail != want {
			t.Errorf("%d backends: kept %d and says %q, want %q", backends, kept, last.Detail, want)
		}
	}
}
