package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// runScript runs parts of .ci/run in a project with this Makefile, and returns the output from the table of times on.
func runScript(t *testing.T, makefile string, args ...string) (end string, passed bool) {
	t.Helper()
	return runScriptIn(t, t.TempDir(), makefile, args...)
}

func runScriptIn(t *testing.T, dir, makefile string, args ...string) (end string, passed bool) {
	t.Helper()
	writeFile(t, filepath.Join(dir, ".ci/run"), readFile(t, "../../.ci/run"))
	writeFile(t, filepath.Join(dir, "Makefile"), makefile)
	addPackage(t, dir, "once", 1, `t.Error("first failure")`)
	addPackage(t, dir, "twice", 2, `t.Error("lasting failure")`)
	addPackage(t, dir, "hangs", 2, `time.Sleep(time.Hour)`)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("bash", append([]string{"-c", `SCRIPT_PID=$$ exec .ci/run "$@"`, "bash"}, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), runMain+"=1", "TEST="+self+" -vet=off -count=1")
	out, err := cmd.CombinedOutput()
	_, end, finished := strings.Cut(string(out), "=== minutes")
	if !finished {
		t.Fatalf("%v: %q", err, out)
	}
	return end, err == nil
}

// With runMain in its environment, the test binary is the command.
const runMain = "MURDER_RUN_MAIN"

func TestMain(m *testing.M) {
	if os.Getenv(runMain) != "" {
		main()
		return
	}
	m.Run()
}

func TestScript(t *testing.T) {
	for _, c := range []struct {
		name, makefile, args string
		passed               bool
		want                 []string
	}{
		{"one failure passes", "test:; $(TEST) ./once", "test", true, []string{"FLAKY murder/once", "TestSample", "first failure"}},
		{"two failures fail", "test:; $(TEST) ./twice", "test", false, []string{"TestSample", "lasting failure", "FAILED: test\n"}},
		{"every part runs", "lint:; @echo unused variable; false\ntest:; $(TEST) ./twice\ndemo-once:; true", "lint test demo-once", false,
			[]string{"unused variable", "lasting failure", "demo-once", "FAILED: lint test\n"}},
		{"a part that is stopped names its tests", "test:; $(TEST) -v ./hangs | { grep -q 'RUN   TestSample'; kill $$SCRIPT_PID; }", "test", false,
			[]string{"TestSample (did not finish)", "FAILED: test\n"}},
		{"the full tier does not retry", "test-slow:; $(TEST) ./once", "--full test-slow", false, []string{"first failure"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath("timeout"); err != nil && strings.Contains(c.makefile, "kill") {
				t.Skip("needs the timeout command, which gives a part its own process group")
			}
			end, passed := runScript(t, c.makefile, strings.Fields(c.args)...)
			if passed != c.passed {
				t.Errorf("passed: %v: %q", passed, end)
			}
			wantText(t, end, c.want...)
		})
	}
}

func TestFullCheckResumes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	// Each part notes its runs outside the tree. test-slow reads the docs, and test-chaos does not.
	notes := filepath.Join(t.TempDir(), "runs")
	makefile := "test-slow:; @echo slow >>" + notes + "\ntest-chaos:; @echo chaos >>" + notes + "; test -e repaired"
	for _, step := range []struct{ change, want string }{
		{"", "slow chaos"},
		{"", "chaos"},
		{"repaired", "slow chaos"},
		{"", ""},
		{"docs/page.md", "slow"},
		{"main.go", "slow chaos"},
	} {
		if step.change != "" {
			writeFile(t, filepath.Join(dir, step.change), "text")
		}
		writeFile(t, notes, "")
		end, _ := runScriptIn(t, dir, makefile, "--full", "test-slow", "test-chaos")
		if got := strings.Join(strings.Fields(readFile(t, notes)), " "); got != step.want {
			t.Fatalf("after a change of %q, it ran %q, want %q: %s", step.change, got, step.want, end)
		}
	}
}
