package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// The summary shows this much of each failure. The log before it has everything.
const (
	summaryLines = 15
	summaryWidth = 300
)

// event is a line of go test -json: see go doc test2json, and go help buildjson.
type event struct {
	Action, Package, Test, Output string
	ImportPath, FailedBuild       string
	Elapsed                       float64
}

// result is one run of a package.
type result struct {
	name        string
	buildFailed bool
	output      []event
	tests       []string          // in the order of their start
	state       map[string]string // each test's last action
}

// readEvents prints about what go test prints without -json, and returns the packages that failed.
func readEvents(in io.Reader, out io.Writer, verbose bool) (failures []*result, err error) {
	running, builds := map[string]*result{}, map[string]string{}
	var timings []timing
	defer func() { fmt.Fprint(out, slowest(timings)) }()

	for decoder := json.NewDecoder(in); ; {
		var e event
		if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
			for _, r := range running { // go test was killed
				if len(r.tests) > 0 {
					failures = append(failures, r)
				}
			}
			return failures, nil
		} else if err != nil {
			return nil, fmt.Errorf("reading its output: %w", err)
		}
		if verbose || e.Test == "" && strings.HasPrefix(e.Output, "ok  \t") {
			fmt.Fprint(out, e.Output)
		}
		r := running[e.Package]
		if r == nil {
			r = &result{name: e.Package, state: map[string]string{}}
			running[e.Package] = r
		}
		switch {
		case e.Action == "build-output":
			builds[e.ImportPath] += e.Output
		case e.Action == "output":
			r.output = append(r.output, e)
		case e.Test != "":
			r.record(e)
			if e.Action == "pass" && !strings.Contains(e.Test, "/") {
				timings = append(timings, timing{strings.TrimPrefix(e.Package, module) + " " + e.Test, e.Elapsed})
			}
		case e.Action == "pass":
			delete(running, e.Package)
		case e.Action == "fail":
			delete(running, e.Package)
			r.buildFailed = e.FailedBuild != ""
			r.output = append(r.output, event{Output: builds[e.FailedBuild]})
			failures = append(failures, r)
			if !verbose {
				r.print(out)
			}
		}
	}
}

func (r *result) record(e event) {
	switch r.state[e.Test] {
	case "":
		r.tests = append(r.tests, e.Test)
	case "fail": // with -count, it may pass next time
		return
	}
	r.state[e.Test] = e.Action
}

// failed reports whether a test failed, or was running when its process ended.
func (r *result) failed(test string) bool {
	return slices.Contains([]string{"fail", "run", "cont"}, r.state[test])
}

var framing = regexp.MustCompile(`^(=== (RUN|PAUSE|CONT|NAME)| *--- (PASS|FAIL|SKIP):) `)

// text returns the output of the selected tests. The package's own output has an empty test name.
func (r *result) text(selected func(test string) bool) string {
	var b strings.Builder
	for _, e := range r.output {
		if selected(e.Test) && !framing.MatchString(e.Output) {
			b.WriteString(e.Output)
		}
	}
	return b.String()
}

func (r *result) all() string { return r.text(func(string) bool { return true }) }

func (r *result) of(test string) string { return r.text(func(t string) bool { return t == test }) }

// sections yields a heading and the output for each failure.
func (r *result) sections(yield func(heading, text string)) {
	found := false
	for _, test := range r.tests {
		text := r.of(test)
		switch {
		case r.state[test] == "fail":
			yield("--- FAIL: "+test, text)
		case r.failed(test):
			yield("--- FAIL: "+test+" (did not finish)", text)
		case crash.MatchString(text): // standard error is attributed to the test that printed last
			yield("--- after "+test, text[crash.FindStringIndex(text)[0]:])
		default:
			continue
		}
		found = true
	}
	// Otherwise it has only the verdict.
	if text := r.of(""); !found || strings.Count(text, "\n") > 2 {
		yield("--- outside the tests", text)
	}
}

func (r *result) print(out io.Writer) {
	r.sections(func(heading, text string) { fmt.Fprintf(out, "%s\n%s", heading, text) })
	fmt.Fprintf(out, "FAIL\t%s\n", r.name)
}

func (r *result) summary() string {
	var b strings.Builder
	r.sections(func(heading, text string) {
		fmt.Fprintln(&b, heading)
		lines := slices.Collect(strings.Lines(text))
		for _, line := range lines[:min(len(lines), summaryLines)] {
			fmt.Fprintf(&b, "    %s\n", shorten(line))
		}
	})
	return b.String()
}

func shorten(line string) string { return fmt.Sprintf("%.*s", summaryWidth, strings.TrimSpace(line)) }
