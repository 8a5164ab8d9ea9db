package atomicfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestOnlyRegularFilesAreReplaced(t *testing.T) {
	for _, write := range []func(string, os.FileMode, func(io.Writer) error) (int64, error){Write, Edit} {
		t.Chdir(t.TempDir())
		open, err := os.Create("open")
		if err != nil {
			t.Fatal(err)
		}
		defer open.Close()
		if err := errors.Join(syscall.Mkfifo("fifo", 0o600), os.Mkdir("dir", 0o700), os.WriteFile("file", nil, 0o600),
			os.Symlink("fifo", "to-fifo"), os.Symlink("missing", "dangling"), os.Symlink("loop", "loop"), os.Symlink("file", "to-file"),
			os.Symlink(fmt.Sprint("/proc/self/fd/", open.Fd()), "fd"), os.Symlink("../fd", "dir/to-fd")); err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{"fifo", "dir", "to-fifo", "dangling", "loop", "to-file", "fd", filepath.Join("dir", "to-fd")} {
			before, err := os.Lstat(path)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := write(path, 0o600, func(io.Writer) error { return nil }); (err == nil) != (path == "to-file") {
				t.Errorf("%s: error %v", path, err)
			}
			if after, err := os.Lstat(path); err != nil || after.Mode() != before.Mode() {
				t.Errorf("%s was replaced: %v", path, err)
			}
		}
	}
}
