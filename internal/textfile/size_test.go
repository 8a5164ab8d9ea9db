package textfile

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func TestLargeFileIsRefusedUnread(t *testing.T) {
	sparse := func(size int64) string {
		path := filepath.Join(t.TempDir(), "large")
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	list, setting := sparse(maxSize+1), sparse(maxSmall+1)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, listErr := Read(list)
	_, settingErr := ReadSmall(setting)
	_, secretErr := Secret(setting)
	runtime.ReadMemStats(&after)
	for _, err := range []error{listErr, settingErr, secretErr} {
		if !errors.Is(err, ErrTooLarge) {
			t.Errorf("got %v", err)
		}
	}
	if used := after.TotalAlloc - before.TotalAlloc; used > 1<<20 {
		t.Errorf("refusing took %d bytes", used)
	}
}
