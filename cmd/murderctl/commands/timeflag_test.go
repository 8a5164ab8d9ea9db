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
		got, err := parseTimeOrAge(text, now)
		if err != nil || got.In(now.Location()).Format("2006-01-02 15:04") != "2026-"+want {
			t.Errorf("%q: got %v, %v; want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"5", "d", "soon", "2026-13-01", "99999999d"} {
		if got, err := parseTimeOrAge(text, now); err == nil {
			t.Errorf("%q was read as %v", text, got)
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
