package commands

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"murder/internal/diskcheck"
)

func TestCheckDisk(t *testing.T) {
	dir := t.TempDir()
	_, stdout, stderr := ctlRun(t, "", "node", "check-disk", "--data-dir", dir, "--count", "20", "-o", "json") // the disk may be bad
	var r diskcheck.Report
	if err := json.Unmarshal([]byte(stdout), &r); err != nil || r.Flushes != 20 || r.P50 <= 0 || r.P99 < r.P50 || r.Max < r.P99 || r.Verdict == "" {
		t.Errorf("%+v %v %s", r, err, stderr)
	}
	if left, _ := os.ReadDir(dir); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
	if code, _, stderr := ctlRun(t, "", "node", "check-disk", "--data-dir", dir+"/none"); code != 1 || !strings.Contains(stderr, "checking the disk of") {
		t.Errorf("exit %d: %s", code, stderr)
	}
}
