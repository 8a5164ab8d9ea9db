package status

import (
	"encoding/json"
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
		if err := checkReport(s); (err == nil) != valid {
			t.Errorf("%s: %v", expires, err)
		}
	}

	if checkReport(admin.NodeStatus{Version: strings.Repeat("<", maxReport/2)}) == nil {
		t.Error("an oversized status was accepted")
	}
}
