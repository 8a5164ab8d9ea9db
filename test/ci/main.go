// Command ci runs go test with its arguments, and ends with the name and the first lines of each failed test.
//
// With MURDER_RETRY=1, a package that failed or timed out runs once more, alone, unless a slow host cannot explain the
// failure. If it passes then, it is reported as FLAKY. The summary is also appended to the file MURDER_SUMMARY.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

func main() {
	// A time limit or Ctrl-C still gets a summary of what has failed and what was running.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGPIPE)
	defer stop()
	r := runner{out: os.Stdout, retry: os.Getenv("MURDER_RETRY") == "1"}
	summary, passed := r.run(ctx, os.Args[1:])
	fmt.Print(summary)
	if file := os.Getenv("MURDER_SUMMARY"); file != "" {
		if err := appendTo(file, summary); err != nil {
			fmt.Fprintln(os.Stderr, "writing the summary:", err)
			passed = false
		}
	}
	if !passed {
		os.Exit(1)
	}
}

func appendTo(file, text string) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

type runner struct {
	dir   string
	out   io.Writer
	retry bool
}

func (r runner) run(ctx context.Context, args []string) (summary string, passed bool) {
	failures, err := r.goTest(ctx, args)
	if passed = err == nil; !passed {
		summary, r.retry = fmt.Sprintf("FAIL go test: %v\n", err), false
	}
	flags := slices.DeleteFunc(slices.Clone(args), isPackage)
	for _, first := range failures {
		text, flaky := r.judge(ctx, first, flags)
		summary += text
		passed = passed && flaky
	}
	return summary, passed
}

func isPackage(arg string) bool {
	return strings.HasPrefix(arg, "./") || strings.HasPrefix(arg, module)
}

// judge retries a failed package if the rules allow it, and returns its part of the summary.
func (r runner) judge(ctx context.Context, first *result, flags []string) (summary string, flaky bool) {
	if !r.retry {
		return fmt.Sprintf("FAIL %s\n%s", first.name, first.summary()), false
	}
	if reason := noRetry(first); reason != "" {
		return fmt.Sprintf("FAIL %s, not retried: %s\n%s", first.name, reason, first.summary()), false
	}
	fmt.Fprintf(r.out, "retrying %s alone\n", first.name)
	second, err := r.goTest(ctx, slices.Concat(flags, []string{first.name}))
	switch {
	case err != nil:
		return fmt.Sprintf("FAIL %s, and retrying it: %v\n%s", first.name, err, first.summary()), false
	case len(second) > 0:
		return fmt.Sprintf("FAIL %s, twice\n%ssecond run:\n%s", first.name, first.summary(), second[0].summary()), false
	}
	return fmt.Sprintf("FLAKY %s passed only in a second run; fix this failure:\n%s", first.name, first.summary()), true
}

// goTest returns the packages that failed. An error means that some packages may not have run.
func (r runner) goTest(ctx context.Context, args []string) ([]*result, error) {
	cmd := exec.CommandContext(ctx, "go", append([]string{"test", "-json"}, args...)...)
	cmd.Dir, cmd.Stderr = r.dir, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	events, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	failures, readErr := readEvents(events, r.out, slices.Contains(args, "-v"))
	events.Close()
	if err = cmd.Wait(); len(failures) > 0 && cmd.ProcessState.ExitCode() == 1 {
		err = nil
	}
	return failures, cmp.Or(readErr, err)
}
