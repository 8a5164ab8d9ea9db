//go:build cyrus

package moves

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"murder/test/kit/harness"
)

// Root on the socket and nobody on the port must get the same verdict on each outage.
func TestNagiosWithoutRoot(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 3, "prefer")
	program := publicMurderctl(t)
	want := func(what string, code int, texts ...string) {
		t.Helper()
		for uid, addr := range map[uint32]string{0: s.Env("C1_ADMIN"), 65534: s.Addr("c1", "http")} {
			var out []byte
			pairAwait(t, what, func() error {
				cmd := exec.CommandContext(t.Context(), program, "doctor", "-o", "nagios", "--addr", addr)
				cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
				var err error
				if out, err = cmd.Output(); cmd.ProcessState == nil {
					t.Fatal(err)
				}
				incomplete := slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(string(out), text) })
				return pairCheck(cmd.ProcessState.ExitCode() == code && !incomplete, string(out))
			})
			t.Logf("%s, as user %d:\n%s", what, uid, out)
		}
	}
	want("a healthy site", 0, "MURDER OK", "voters_up=3;")

	noError(t, s.be1.Stop())
	want("a stopped backend", 2, "[CRITICAL] backend be1.rig.test", "users_without_mail=1;")
	s.AwaitOutput(t, "c1", "doctor -o nagios", "[CRITICAL] backend be1.rig.test: is down")
	asNobody := exec.CommandContext(t.Context(), program, "doctor", "--addr", s.Addr("c1", "http"))
	asNobody.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if out, _ := asNobody.Output(); !strings.Contains(string(out), "problem backend be1.rig.test: use sudo") { // it exits with 1
		t.Errorf("doctor as an untrusted account:\n%s", out)
	}
	noError(t, s.be1.Start())
	s.wantProtected(t, "restarted")

	_, err := s.Murderctl(t.Context(), "c1", "backend", "replica", "sync", s.be1.Server, "require")
	noError(t, err)
	noError(t, s.be2.Stop())
	want("a stopped replica with require", 2, "[CRITICAL] backend be2.rig.test", "critical=1;")
	_, err = s.Murderctl(t.Context(), "c1", "backend", "replica", "sync", s.be1.Server, "prefer")
	noError(t, err)
	want("a stopped replica with prefer", 1, "[WARNING] backend be2.rig.test", "users_without_mail=0;")

	noError(t, s.Kill("f1"))
	want("no frontend", 2, "[CRITICAL] node f1")

	noError(t, s.Kill("c2"))
	noError(t, s.Kill("c3"))
	want("no quorum", 2, "[CRITICAL] quorum", "voters_up=1;")

	noError(t, s.Kill("c1"))
	want("no node", 2, "MURDER CRITICAL", "connection refused")
}

// publicMurderctl installs murderctl where any user can run it, which the source tree may not allow.
func publicMurderctl(t *testing.T) string {
	t.Helper()
	bin, err := harness.Binaries()
	noError(t, err)
	dir, err := os.MkdirTemp("", "nagios")
	noError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })

	noError(t, os.Chmod(dir, 0o755))
	noError(t, exec.Command("install", filepath.Join(bin, "murderctl"), dir).Run())
	return filepath.Join(dir, "murderctl")
}
