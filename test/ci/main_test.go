package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"murder/test/kit/safety"
)

const sampleProduct = `package sample

import (
	"log/slog"
	"runtime/debug"
)

func Get(p *int) int { return *p }

func Serve() {
	defer func() { slog.Error("session panicked", "panic", recover(), "stack", string(debug.Stack())) }()
	Get(nil)
}
`

// sampleTest counts its runs in a file, and executes a statement in the first few.
const sampleTest = `package sample

import (
	"os"
	"testing"
	"time"
)

var _ time.Time

func TestPasses(t *testing.T) { t.Log("not part of the failure") }

func TestSample(t *testing.T) {
	runs, _ := os.ReadFile("runs")
	os.WriteFile("runs", append(runs, 'x'), 0o644)
	if len(runs) < %d {
		%s
	}
}
`

func writeFile(t *testing.T, file, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

func addPackage(t *testing.T, dir, name string, failures int, statement string) {
	t.Helper()
	writeFile(t, filepath.Join(dir, "go.mod"), "module murder\n\ngo 1.27\n")
	writeFile(t, filepath.Join(dir, name, "sample.go"), sampleProduct)
	writeFile(t, filepath.Join(dir, name, "sample_test.go"), fmt.Sprintf(sampleTest, failures, statement))
}

func wantRuns(t *testing.T, dir, name string, want int) {
	t.Helper()
	if runs, _ := os.ReadFile(filepath.Join(dir, name, "runs")); len(runs) != want {
		t.Errorf("%s ran %d times, want %d", name, len(runs), want)
	}
}

func wantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in %q", part, text)
		}
	}
}

func raceEnabled() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func TestRetryRules(t *testing.T) {
	for _, c := range []struct {
		name, statement, flag string
		failures, runs        int
		passed                bool
		want                  string
	}{
		{"one failure", `t.Error("too slow")`, "", 1, 2, true, "too slow"},
		{"two failures", `t.Error("run", len(runs))`, "", 2, 2, false, "run 1"},
		{"timeout", `time.Sleep(time.Hour)`, "-timeout=3s", 1, 2, true, "test timed out"},
		{"exit", `os.Exit(3)`, "", 1, 2, true, "did not finish"},
		{"panic in the test", `var p *int; t.Log(*p)`, "", 1, 2, true, "nil pointer"},
		{"panic in the product", `Get(nil)`, "", 1, 1, false, "in the product, panic"},
		{"panic in a goroutine", `go Get(nil); time.Sleep(time.Hour)`, "", 1, 1, false, "in the product, panic"},
		{"panic passed on by the test", `defer func() { panic(recover()) }(); Get(nil)`, "", 1, 1, false, "in the product, panic"},
		{"panic in another process", `println("panic: in c1.log"); t.Fail()`, "", 1, 1, false, "in the product, panic"},
		{"recovered panic", `Serve(); t.Fail()`, "", 1, 1, false, "logged a panic"},
		{"violation", `t.Error("` + safety.Violation + `lost")`, "", 1, 1, false, "not retried"},
		{"violation, then a timeout", `t.Error("` + safety.Violation + `lost"); time.Sleep(time.Hour)`, "-timeout=3s", 1, 1, false, "not retried"},
		{"data race", `n, done := 0, make(chan int); go func() { n++; close(done) }(); n++; <-done`, "-race", 1, 1, false, "data race"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if c.flag == "-race" && !raceEnabled() {
				t.Skip("needs the race detector, which make test uses if there is a C compiler")
			}
			dir := t.TempDir()
			addPackage(t, dir, "sample", c.failures, c.statement)
			summary, passed := runner{dir: dir, out: io.Discard, retry: true}.run(t.Context(), strings.Fields("-vet=off -count=1 "+c.flag+" ./..."))
			if passed != c.passed || strings.HasPrefix(summary, "FLAKY murder/sample") != c.passed || strings.Contains(summary, "not part") {
				t.Errorf("passed: %v, summary: %q", passed, summary)
			}
			wantText(t, summary, "--- FAIL: TestSample", c.want)
			wantRuns(t, dir, "sample", c.runs)
		})
	}
}

func TestMailLossSuitesAreRetriedOnlyAtTheStart(t *testing.T) {
	const start = `t.Fatal("` + safety.NotStarted + `too slow")`
	for name, c := range map[string]struct {
		statement string
		runs      int
	}{
		"the start":              {start, 2},
		"the start of a subtest": {`t.Run("a", func(t *testing.T) { ` + start + ` })`, 2},
		"an assertion":           {`t.Error("too slow")`, 1},
		"both":                   {`t.Run("a", func(t *testing.T) { ` + start + ` }); t.Error("lost")`, 1},
		"an exit":                {`os.Exit(3)`, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			addPackage(t, dir, "test/moves", 1, c.statement)
			summary, passed := runner{dir: dir, out: io.Discard, retry: true}.run(t.Context(), []string{"-vet=off", "-count=1", "./..."})
			if passed != (c.runs == 2) {
				t.Errorf("passed: %v, summary: %q", passed, summary)
			}
			wantRuns(t, dir, "test/moves", c.runs)
		})
	}
}

func TestPackagesAreJudgedSeparately(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	addPackage(t, dir, "broken", 1, "misspelled()")
	addPackage(t, dir, "flaky", 1, "t.Fail()")
	addPackage(t, dir, "good", 0, "")
	var log strings.Builder
	summary, passed := runner{dir: dir, out: &log, retry: true}.run(t.Context(), []string{"-vet=off", "-count=1", "./..."})
	if passed {
		t.Error("passed with a package that does not build")
	}
	wantText(t, summary, "FAIL murder/broken, not retried", "undefined: misspelled", "FLAKY murder/flaky")
	wantText(t, log.String(), "ok  \tmurder/good")
	wantRuns(t, dir, "flaky", 2)
	wantRuns(t, dir, "good", 1)
}

func TestNoRetryByDefault(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	addPackage(t, dir, "flaky", 1, "t.Fail()")
	if summary, passed := (runner{dir: dir, out: io.Discard}).run(t.Context(), []string{"-vet=off", "./..."}); passed {
		t.Errorf("passed: %q", summary)
	}
	wantRuns(t, dir, "flaky", 1)
}

func TestFailureOfGoItself(t *testing.T) {
	t.Parallel()
	if summary, passed := (runner{dir: t.TempDir(), out: io.Discard, retry: true}).run(t.Context(), []string{"-count=many"}); passed {
		t.Errorf("passed: %q", summary)
	}
}
