package main

import (
	"regexp"
	"slices"
	"strings"

	"murder/test/kit/safety"
)

const module = "murder/"

var (
	violation = regexp.MustCompile(`.*` + regexp.QuoteMeta(safety.Violation) + `.*`)
	// crash matches the first line of what the Go runtime prints, also indented in a test's log.
	crash = regexp.MustCompile(`(?m)^[ \t]*(panic|fatal error): .*`)
	// stack matches the trace of one goroutine.
	stack = regexp.MustCompile(`goroutine \d+ .*\]:\n(.*\S.*\n)+`)
	// frame matches a function of this module in a trace, and its file.
	frame = regexp.MustCompile(`(?m)^\s*((?:` + module + `|main\.).*)\n\s*(.*\.go):\d+`)
)

// noRetry returns why a failure must reject the commit even if it does not repeat, or "".
func noRetry(r *result) string {
	all := r.all()
	switch {
	case r.buildFailed:
		return "it does not build"
	case strings.Contains(all, "WARNING: DATA RACE"):
		return "data race"
	case violation.MatchString(all):
		return shorten(violation.FindString(all))
	case safety.RecoveredPanic.MatchString(r.text(r.failed)): // tests that pass may have caused one on purpose
		return "the product logged a panic"
	}
	for _, at := range crash.FindAllStringIndex(all, -1) {
		line := shorten(all[at[0]:at[1]])
		if !strings.HasPrefix(line, "panic: test timed out") && !inTestCode(stack.FindString(all[at[1]:])) {
			return "in the product, " + line
		}
	}

	if slices.Contains(mailLossSuites, r.name) && !failedToStart(r) {
		return "this suite checks for lost mail"
	}
	return ""
}

// mailLossSuites are retried only if a site did not start. A second run, alone, would lack the load that has shown a race, and
// a timeout is what a deadlock or stopped replication looks like.
var mailLossSuites = []string{module + "test/moves", module + "test/operations", module + "test/delivery"}

// failedToStart reports whether every test that has failed did so while its site was starting.
func failedToStart(r *result) bool {
	failed := slices.DeleteFunc(slices.Clone(r.tests), func(test string) bool { return !r.failed(test) })
	for _, test := range failed {
		hasFailedSubtest := slices.ContainsFunc(failed, func(other string) bool { return strings.HasPrefix(other, test+"/") })
		explained := strings.Contains(r.of(test), safety.NotStarted) || hasFailedSubtest && r.of(test) == ""
		if r.state[test] != "fail" || !explained {
			return false
		}
	}
	return len(failed) > 0
}

// inTestCode reports whether the innermost frame of this module belongs to a test. A trace without one, such as that of a
// goroutine of Raft, counts as the product's.
func inTestCode(trace string) bool {
	// Deferred calls that panicked again come before the original panic.
	m := frame.FindStringSubmatch(trace[max(0, strings.LastIndex(trace, "\npanic(")):])
	return m != nil && (strings.HasPrefix(m[1], module+"test/") || strings.HasSuffix(m[2], "_test.go"))
}
