package commands

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"murder/cluster/admin"
)

// terminal returns both ends of one: what a person types, and what a program reads.
func terminal(t *testing.T) (person, program *os.File) {
	t.Helper()
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("no terminals here: %v", err)
	}
	t.Cleanup(func() { person.Close() })
	number, err := unix.IoctlGetInt(int(person.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(person.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Skipf("no terminals here: %v", err)
	}
	program, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no terminals here: %v", err)
	}
	t.Cleanup(func() { program.Close() })
	return person, program
}

// What cannot be undone is asked first; scripts from before go on.
func TestFinalizeAsks(t *testing.T) {
	var done atomic.Int32
	s := cluster(member("c1", "voter", "2"))
	s.Version, s.VersionPossible = 1, 2
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			json.NewEncoder(w).Encode(s)
			return
		}
		if r.URL.Path == "/v1/cluster/finalize" {
			done.Add(1)
		}
		json.NewEncoder(w).Encode(admin.FinalizeAnswer{From: 1, Version: 2})
	}))
	t.Cleanup(node.Close)
	finalize := func(stdin *os.File, args ...string) (int, string) {
		var out, errs strings.Builder
		args = append([]string{"--addr", node.URL, "cluster", "finalize"}, args...)
		if stdin == nil {
			return Run(t.Context(), nil, args, strings.NewReader(""), &out, &errs), errs.String()
		}
		return Run(t.Context(), nil, args, stdin, &out, &errs), errs.String()
	}
	if code, said := finalize(nil, "--plan"); code != 0 || done.Load() != 0 || !strings.Contains(said, "from 1 to 2") {
		t.Errorf("--plan: exit %d, done %d: %s", code, done.Load(), said)
	}
	if code, said := finalize(nil); code != 0 || done.Load() != 1 || !strings.Contains(said, "from 1 to 2") || !strings.Contains(said, "warning") {
		t.Errorf("a script from before: exit %d, done %d: %s", code, done.Load(), said)
	}
	if code, said := finalize(nil, "--yes"); code != 0 || done.Load() != 2 || strings.Contains(said, "warning") {
		t.Errorf("--yes: exit %d, done %d: %s", code, done.Load(), said)
	}
	person, program := terminal(t)
	for _, tt := range []struct {
		typed string
		code  int
		done  int32
	}{{"\n", 1, 2}, {"no\n", 1, 2}, {"y\n", 0, 3}} {
		if _, err := person.WriteString(tt.typed); err != nil {
			t.Fatal(err)
		}
		if code, said := finalize(program); code != tt.code || done.Load() != tt.done || !strings.Contains(said, "[y/N]") {
			t.Errorf("%q: exit %d, done %d: %s", tt.typed, code, done.Load(), said)
		}
	}
	s.VersionPossible = 1 // nothing will change, so there is nothing to ask
	if code, said := finalize(program); code != 0 || said != "" {
		t.Errorf("exit %d: %s", code, said)
	}
}

// A monitoring sees a dead cluster as one, and not as degraded.
func TestHealthExitCodes(t *testing.T) {
	dir := t.TempDir()
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(silent.Close)
	broken := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }))
	t.Cleanup(broken.Close)
	gone := httptest.NewServer(nil)
	gone.Close()
	for _, tt := range []struct {
		name string
		args []string
		code int
	}{
		{"no socket", []string{"--addr", filepath.Join(dir, "none.sock")}, 2},
		{"nobody listens", []string{"--addr", gone.URL}, 2},
		{"it hangs", []string{"--addr", silent.URL, "--timeout", "50ms"}, 2},
		{"it answers with a failure", []string{"--addr", broken.URL}, 1},
	} {
		if code, _, stderr := ctlRun(t, "", append(tt.args, "cluster", "health")...); code != tt.code || stderr == "" {
			t.Errorf("%s: exit %d, want %d: %s", tt.name, code, tt.code, stderr)
		}
	}
	if code, _, _ := ctlRun(t, "", "--addr", gone.URL, "cluster", "status"); code != 1 {
		t.Errorf("cluster status: exit %d, as ever 1", code)
	}
}
