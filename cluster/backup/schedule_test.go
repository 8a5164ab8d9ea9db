package backup

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/config"
)

func TestBackups(t *testing.T) {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "murder-notes.txt"), nil, 0o600)
	var fail error
	source := func(_ context.Context, w io.Writer) error {
		io.WriteString(w, "copy")
		return fail
	}
	cfg := config.Backup{Dir: dir, Every: config.Duration{Duration: time.Hour}, Keep: 2}
	b := NewScheduler(cfg, source, slog.New(slog.DiscardHandler), nil)
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for i := range 3 {
		b.save(t.Context(), cfg, now.Add(time.Duration(i)*time.Hour))
	}
	files := backupFiles(dir)
	if len(files) != 2 || !strings.HasSuffix(files[1], "murder-20260102T050405Z.snapshot") {
		t.Fatal(files)
	}
	if data, _ := os.ReadFile(files[0]); string(data) != "copy" {
		t.Errorf("%q", data)
	}
	last := now.Add(2 * time.Hour)
	if text := b.Trouble(last.Add(time.Hour)); text != "" {
		t.Error(text)
	}
	if text := b.Trouble(last.Add(3 * time.Hour)); !strings.Contains(text, "3h0m0s old") {
		t.Error(text)
	}
	fail = errors.New("no leader")
	b.save(t.Context(), cfg, last.Add(time.Hour))
	if text := b.Trouble(last.Add(time.Hour)); !strings.Contains(text, "no leader") {
		t.Error(text)
	}
	if left, _ := os.ReadDir(dir); len(left) != 3 {
		t.Errorf("a part was left: %v", left)
	}
	// A new process goes on with the schedule of the one before.
	if again := NewScheduler(cfg, source, b.log, nil); !again.last.Equal(last) {
		t.Error(again.last)
	}
	if off := NewScheduler(config.Backup{}, source, b.log, nil); off.Trouble(last) != "" {
		t.Error("trouble without backups")
	}
}

// The backups of a new cluster do not push out those of one that was lost.
func TestBackupsOfALostClusterStay(t *testing.T) {
	cfg, now := config.Backup{Dir: t.TempDir(), Keep: 2}, time.Now()
	for _, id := range []string{"lost", "lost", "new", "new", "new"} {
		m := fsm.New()
		if _, err := m.Apply(1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: fsm.SetSetting{Key: fsm.SettingClusterID, Value: id}}})); err != nil {
			t.Fatal(err)
		}
		now = now.Add(time.Hour)
		NewScheduler(cfg, func(_ context.Context, w io.Writer) error {
			_, err := m.Snapshot().WriteTo(w)
			return err
		}, slog.New(slog.DiscardHandler), nil).save(t.Context(), cfg, now)
	}
	var kept []string
	for _, file := range backupFiles(cfg.Dir) {
		kept = append(kept, clusterOf(file))
	}
	if got := strings.Join(kept, " "); got != "lost lost new new" {
		t.Errorf("kept are backups of: %s", got)
	}
}
