package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"murder/fsm"
)

func emptyBackup(t *testing.T) string {
	t.Helper()
	var data strings.Builder
	if _, err := fsm.New().Snapshot().WriteTo(&data); err != nil {
		t.Fatal(err)
	}
	return data.String()
}

func saveArgs(t *testing.T, sent, path string) []string {
	return []string{"--addr", answers(t, map[string]string{"GET /v1/backup": sent}), "backup", "save", path}
}

func newFIFO(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// linkTo returns a link to an open file, like /dev/stdout.
func linkTo(t *testing.T, f *os.File) string {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	path := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(fmt.Sprint("/proc/self/fd/", f.Fd()), path); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestBackupToStream(t *testing.T) {
	t.Chdir(t.TempDir())
	data := emptyBackup(t)
	save := func(t *testing.T, path, want string) {
		t.Helper()
		if code, stdout, stderr := ctlRun(t, "", saveArgs(t, data, path)...); code != 0 || stdout != want || !strings.Contains(stderr, "saved in") {
			t.Fatalf("exit %d, stdout %q, stderr %q", code, stdout, stderr)
		}
	}
	t.Run("standard output", func(t *testing.T) { save(t, "-", data) })
	t.Run("named pipe", func(t *testing.T) {
		path := newFIFO(t)
		r, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		save(t, path, "")
		if got, err := io.ReadAll(r); err != nil || string(got) != data {
			t.Errorf("%q, %v", got, err)
		}
	})
	t.Run("redirected to a file", func(t *testing.T) {
		f, err := os.Create("out")
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		save(t, linkTo(t, f), "")
		code := Run(t.Context(), nil, saveArgs(t, data, linkTo(t, f)), nil, f, f) // 2>&1
		if got, err := os.ReadFile("out"); code != 0 || err != nil || string(got) != data+data {
			t.Errorf("exit %d, %q, %v", code, got, err)
		}
	})
	t.Run("reader is gone", func(t *testing.T) {
		r, w, err := os.Pipe()
		if err = errors.Join(err, r.Close()); err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if code, _, stderr := ctlRun(t, "", saveArgs(t, data, linkTo(t, w))...); code != 1 || !strings.Contains(stderr, "incomplete") {
			t.Errorf("exit %d, %s", code, stderr)
		}
	})
	t.Run("signal without a reader", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if code := Run(ctx, nil, saveArgs(t, data, newFIFO(t)), nil, io.Discard, io.Discard); code != 1 {
			t.Errorf("exit %d", code)
		}
	})
}

func TestCorruptBackupIsNotSaved(t *testing.T) {
	t.Chdir(t.TempDir())
	data := emptyBackup(t)
	if err := os.WriteFile("good", []byte(data), 0o600); err != nil {
		t.Fatal(err)
	}
	flipped := []byte(data)
	flipped[len(data)-9] ^= 1
	for i, sent := range []string{"", data[:len(data)/2], data[:len(data)-1], string(flipped), data + "trailing"} {
		for _, path := range []string{"-", "good"} {
			if code, stdout, _ := ctlRun(t, "", saveArgs(t, sent, path)...); code != 1 || stdout != "" {
				t.Errorf("case %d to %s: exit %d, %q", i, path, code, stdout)
			}
		}
		if got, err := os.ReadFile("good"); err != nil || string(got) != data {
			t.Errorf("case %d replaced the previous backup: %v", i, err)
		}
	}
}

func TestBackupFromStream(t *testing.T) {
	data := emptyBackup(t)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/restore" {
			http.NotFound(w, r)
			return
		}
		if got, err := io.ReadAll(r.Body); err != nil || string(got) != data {
			t.Errorf("%s received %q, %v", r.URL, got, err)
		}
		fmt.Fprint(w, `{"adds":7}`)
	}))
	defer node.Close()
	for _, command := range []string{"inspect", "verify", "export --format jsonl", "restore --yes"} {
		args := strings.Fields("--addr " + node.URL + " backup " + command)
		if code, _, stderr := ctlRun(t, data, append(args, "-")...); code != 0 {
			t.Fatalf("%s: exit %d, %s", command, code, stderr)
		}
		if code, _, _ := ctlRun(t, data[:20], append(args, "-")...); code != 1 {
			t.Errorf("%s, truncated: exit %d", command, code)
		}
		path, written := newFIFO(t), make(chan error, 1)
		go func() { written <- os.WriteFile(path, []byte(data), 0o600) }()
		if code, _, stderr := ctlRun(t, "", append(args, path)...); code != 0 {
			t.Fatalf("%s, named pipe: exit %d, %s", command, code, stderr)
		}
		if err := <-written; err != nil {
			t.Error(err)
		}
	}
}

func TestUsersFileMustBeRegular(t *testing.T) {
	for _, verb := range []string{"add", "passwd", "remove"} {
		if code, _, stderr := ctlRun(t, "secret\n", "user", verb, "jane", "-f", newFIFO(t)); code != 1 || !strings.Contains(stderr, "not a regular file") {
			t.Errorf("%s: exit %d, %s", verb, code, stderr)
		}
	}
}
