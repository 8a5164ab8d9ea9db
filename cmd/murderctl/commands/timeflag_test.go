package commands

import (
	"strings"
	"testing"
	"time"
)

func TestParseTimeOrAge(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.FixedZone("CET", 3600))
	for text, want := range map[string]string{
		"90m": "03-10 10:30", "-2H": "03-10 10:00", "7d": "03-03 12:00", "2026-03": "03-01 00:00", "2026-03-02": "03-02 00:00",
		" 2026-03-02 14:30": "03-02 14:30", "2026-03-02T14:30:00": "03-02 14:30", "2026-03-02t14:30:00z": "03-02 15:30",
		"today": "03-10 00:00", "Yesterday": "03-09 00:00",
	} {
		got, _, err := parseTimeOrAge(text, now)
		if err != nil || got.In(now.Location()).Format("2006-01-02 15:04") != "2026-"+want {
			t.Errorf("%q: got %v, %v; want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"5", "d", "soon", "2026-13-01", "99999999d"} {
		if got, _, err := parseTimeOrAge(text, now); err == nil {
			t.Errorf("%q was read as %v", text, got)
		}
	}
}

func TestUntilIncludesThePeriodThatItNames(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"today": "03-10 23:59:59.999", "yesterday": "03-09 23:59:59.999", "2026": "12-31 23:59:59.999", "2026-02": "02-28 23:59:59.999",
		"2026-03-02 14": "03-02 14:59:59.999", "2026-03-02 14:30": "03-02 14:30:59.999", "2026-03-02T14:30:05Z": "03-02 14:30:05.999",
		"2026-03-02T14:30:05.25Z": "03-02 14:30:05.250", "2h": "03-10 10:00:00.000", "1d": "03-09 12:00:00.000",
	} {
		if _, got, err := parseTimeOrAge(text, now); err != nil || got.Format("2006-01-02 15:04:05.000") != "2026-"+want {
			t.Errorf("%q: got %v, %v; want %s", text, got, err, want)
		}
	}

	for _, path := range [][]string{{"trace"}, {"mailbox", "unexpunge"}} {
		cmd, _, err := newRoot(nil).Find(path)
		if err == nil {
			err = cmd.Flags().Set("until", "2026-03-02")
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := cmd.Flag("until").Value.String(); !strings.HasPrefix(got, "2026-03-02T23:59:59") {
			t.Errorf("%s: got %s", path, got)
		}
	}
}

func TestEventsSince(t *testing.T) {
	node := answers(t, map[string]string{"GET /v1/events": `{"events":[
		{"at":"2026-03-02T10:00:00Z","subject":"newer"}, {"at":"2026-03-01T10:00:00Z","subject":"older"}]}`})

	code, out, warning := ctlRun(t, "", "--addr", node, "events", "--limit", "2", "--since", "2026-03-02T10:00:00Z")
	if code != 0 || !strings.Contains(out, "newer") || strings.Contains(out, "older") || warning != "" {
		t.Errorf("exit %d, %q, %q", code, out, warning)
	}

	code, out, warning = ctlRun(t, "", "--addr", node, "events", "--limit", "2", "--since", "2026-02-01")
	if code != 0 || !strings.Contains(out, "older") || !strings.Contains(warning, "--limit") {
		t.Errorf("at the limit: exit %d, %q, %q", code, out, warning)
	}
}
