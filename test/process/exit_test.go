package process

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"murder/test/kit/harness"
)

// Monitoring and scripts go by these exit codes; they are a promise. See docs/reference/exit-codes.md.
func TestExitCodes(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := c.AwaitWhole(ctx); err != nil {
		t.Fatal(err)
	}
	bin, err := harness.Binaries()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	good, whole, bad := filepath.Join(dir, "good.toml"), filepath.Join(dir, "whole.backup"), filepath.Join(dir, "damaged.backup")
	frontend := []string{"--addr", c.Env("F1_ADMIN"), "user", "test"}
	if err := errors.Join(os.WriteFile(good, []byte("[node]\nid = \"n1\"\n"), 0o600), os.WriteFile(bad, []byte("no backup"), 0o600)); err != nil {
		t.Fatal(err)
	}
	exit := func(program string, args ...string) (int, string) {
		if program == "murderctl" {
			args = append([]string{"--addr", c.Env("C1_ADMIN")}, args...)
		}
		cmd := exec.CommandContext(ctx, filepath.Join(bin, program), args...)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState == nil {
			t.Fatal(err)
		}
		return cmd.ProcessState.ExitCode(), string(out)
	}
	// During an election, which can begin at any time, health exits with 2 whatever the state before and after it.
	becomes := func(want int, command ...string) {
		t.Helper()
		code, out := -1, ""
		for code != want && ctx.Err() == nil {
			code, out = exit("murderctl", command...)
		}
		if code != want {
			t.Errorf("%q: exit %d, want %d: %.300s", command, code, want, out)
		}
	}
	becomes(0, "doctor") // once the frontend has reached every backend
	becomes(0, "cluster", "health")
	for _, run := range []struct {
		code    int
		program string
		args    []string
	}{
		{0, "murderctl", []string{"cluster", "verify"}},
		{0, "murderd", []string{"config", "check", "--config", good}},
		{0, "murderctl", []string{"backup", "save", whole}},
		{0, "murderctl", []string{"backup", "verify", whole}},
		{1, "murderctl", []string{"backup", "verify", bad}},
		{0, "murderctl", append(slices.Clone(frontend), "u1")},
		{1, "murderctl", append(slices.Clone(frontend), "nobody")},
		{2, "murderctl", append(slices.Clone(frontend), "u1", "--protocol", "gopher")},
		{1, "murderctl", []string{"mailbox", "show"}},
		{1, "murderctl", []string{"mailbox", "show", "user.nobody"}},
		{1, "murderctl", []string{"wait", "--for", "version=none", "--timeout", "100ms"}},
		{0, "murderctl", []string{"wait", "--for", "leader"}},
		{2, "murderctl", []string{"wait", "--for", "godot"}},
		{1, "murderctl", []string{"frobnicate"}},
		{2, "murderctl", []string{"cluster", "frobnicate"}},
		{1, "murderd", []string{"config", "check", "--config", filepath.Join(dir, "missing.toml")}},
		{2, "murderctl", []string{"--addr", filepath.Join(dir, "nobody"), "cluster", "health"}}, // no node answers
		{2, "murderctl", []string{"cluster", "status", "--frob"}},
		{2, "murderd", []string{"--frob"}},
	} {
		if code, out := exit(run.program, run.args...); code != run.code {
			t.Errorf("%s %q: exit %d, want %d: %.300s", run.program, run.args, code, run.code, out)
		}
	}
	if err := c.Kill("c3"); err != nil {
		t.Fatal(err)
	}
	for _, noun := range []string{"health", "verify"} {
		becomes(1, "cluster", noun)
	}
	becomes(1, "doctor")
	if code, out := exit("murderctl", "node", "log", "verify", "--data-dir", filepath.Join(c.Dir, "c3", "data")); code != 0 {
		t.Errorf("a whole log: exit %d: %s", code, out)
	}
	if err := c.Kill("c2"); err != nil {
		t.Fatal(err)
	}
	becomes(2, "cluster", "health") // no majority
}
