package commands

import (
	"path/filepath"
	"strings"
	"testing"

	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/zone"
)

func TestZoneCommandLines(t *testing.T) {
	for line, want := range map[string]string{
		"fail-over":                             "either one backend",
		"fail-over a --zone north":              "either one backend",
		"switch-over a b --zone north":          "either one backend",
		"return --zone north --discard":         "for each server",
		"return --zone north --spool-lost":      "for each server",
		"return --zone north --restore-missing": "for each server",
		"return a --now":                        "needs --zone",
	} {
		var out strings.Builder
		args := append([]string{"--addr", filepath.Join(t.TempDir(), "none"), "backend"}, strings.Fields(line)...)
		if code := Run(t.Context(), nil, args, nil, &out, &out); code == 0 || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d, %q", line, code, &out)
		}
	}
}

func TestZonePlanChangesWithMissingMailboxes(t *testing.T) {
	r := newZoneReport(zone.FailOver, zone.Outline{Zone: "north", Steps: []zone.Step{{Server: "a", Action: zone.FailOver, Backend: "a"}}})
	a := r.Servers[0]
	a.Failover = &failover.Report{Status: pairstatus.Status{Backend: "a", Replica: "b"}}
	a.Blocked = "failover.fence_exec is not set"
	shown := r.plan(pairOptions{}).Digest()

	a.Blocked = ""
	isOff := pairOptions{failover: failover.Request{IsOff: true}}
	if r.plan(isOff).Digest() != shown {
		t.Error("--is-off changes the plan")
	}

	a.Failover.Missing, a.Failover.MissingNames = 1, []string{"user.jane"}
	if r.plan(isOff).Digest() == shown {
		t.Error("a missing mailbox does not change the plan")
	}
}
