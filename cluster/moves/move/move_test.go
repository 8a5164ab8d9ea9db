package move

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"murder/cluster/backends"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrussync"
	"murder/internal/imapclient"
)

func TestMoveNumbers(t *testing.T) {
	id := fsm.ItemID{Job: 17, N: 2}
	if got, ok := parseID(backends.MoveID(id)); !ok || got != id || backends.MoveID(id) != "17.3" {
		t.Errorf("%v is written %s, and read as %v", id, backends.MoveID(id), got)
	}
	for _, text := range []string{"", "17", "17.0", "17.", "jane", "1.2.3", "-1.1", "1.4294967296"} {
		if _, ok := parseID(text); ok {
			t.Errorf("%q is read as a move's number", text)
		}
	}
}

func TestLimits(t *testing.T) {
	settings := Settings{Rate: 5}
	o := Options{Limits: Limits{Window: "22:30-6:00", PerHour: 60}}
	want := fsm.JobLimits{Parallel: 8, PerResource: 2, Rate: 5, Interval: 60_000, WindowStart: 22*60 + 30, WindowEnd: 6 * 60}
	if got, err := o.resolve(settings); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	o = Options{Limits: Limits{Window: "20:00 - 24:00"}}
	if got, err := o.resolve(settings); err != nil || got.WindowEnd != 0 {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, bad := range []Limits{{Window: "22:00"}, {Window: "25:00-06:00"}, {Window: "night"}, {Parallel: 1000}} {
		if _, err := (&Options{Limits: bad}).resolve(settings); err == nil {
			t.Errorf("%+v is accepted", bad)
		}
	}
}

// A step that cannot be stored would stop a move in the middle of its switch.
func TestProgressFits(t *testing.T) {
	const now = 9_999_999_999_999
	p := progress{Since: now, Partition: strings.Repeat("p", 64), Discard: true, ByDay: true, Abort: true, Probing: true, OurCopy: true,
		Written: true, Restoring: true, Force: true, SyncLogCleared: true, Checked: true, Noted: true, Via: math.MaxUint32, Switched: now,
		CopiedAt: now, Unanswered: now, DownSince: now, HeldAt: now, HeldFor: now, CleanupAt: now, Needs: math.MaxUint8,
		Differences: summarize([]string{strings.Repeat("&", 1000), ""}),
		Source: cyrussync.Summary{UniqueID: strings.Repeat("i", 36), Folders: math.MaxInt32, UIDs: math.MaxUint64,
			Partitions: []string{strings.Repeat("p", 64), strings.Repeat("q", 64)}, ActiveScript: strings.Repeat("<", maxScriptName)}}
	if n := len(encode(p)); n > fsm.MaxJobText {
		t.Errorf("the progress takes %d bytes", n)
	}
}

func TestOutages(t *testing.T) {
	for err, want := range map[error]bool{
		io.EOF: true, backend.ErrDown: true, outage{errors.New("marked")}: true,
		imapclient.ErrCredentials: false, configError{backend.ErrDown}: false, cyrussync.ErrNotMoved: false, &imapclient.StatusError{}: false,
	} {
		if got := isOutage(fmt.Errorf("be1: %w", err)); got != want {
			t.Errorf("isOutage(%v) = %v", err, got)
		}
	}
}

func TestUntilNight(t *testing.T) {
	for hour, want := range map[int]time.Duration{0: 61 * time.Minute, 12: 13*time.Hour + time.Minute} {
		if got := untilNight(time.Date(2026, 1, 31, hour, 0, 0, 0, time.UTC)); got != want {
			t.Errorf("at %d o'clock: %v, want %v", hour, got, want)
		}
	}
}
