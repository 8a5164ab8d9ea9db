//go:build cyrus

package operations

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/seed"
)

// TestFindsEarlyAcknowledgements shows that the checks work: they fail with frontends that do not wait for the replica.
func TestFindsEarlyAcknowledgements(t *testing.T) {
	if os.Getenv("MURDER_SCRIPT") != "" {
		t.Skip("only MURDER_SCRIPT is played")
	}
	cyrus.Require(t)
	bin := buildWithoutWaiting(t)
	expect := func(t *testing.T, o outcome, invariant string) {
		if o.failure == nil || o.failure.kind != invariant {
			t.Fatalf("got %v, want: %s\n%s", o.failure, invariant, o.account)
		}
		t.Logf("%.250s", o.failure)
	}

	eachScript(t, "testdata/sync", func(t *testing.T, sc script, invariant string) { expect(t, run(bin, sc), invariant) })
	t.Run("seed", func(t *testing.T) { expect(t, run(bin, generate(syncSeed)), early) })
	t.Run("kills", func(t *testing.T) {
		expect(t, withSite(bin, config{"replicas": "2"}, func(s *site) { s.killRepeatedly("require", 10, seed.From(1)) }), destroyed)
	})
}

// waitsForReplica matches the first lines of Admit and Confirm. Group 1 is set if the results have names.
var waitsForReplica = regexp.MustCompile(`(?m)^func \(\w+ \*Service\) (?:Admit|Confirm)\(.*\) (?:error|(\(.*\))) \{$`)

// returnAtOnce has a method that waitsForReplica has matched return zero values.
func returnAtOnce(line []byte) []byte {
	if waitsForReplica.FindSubmatch(line)[1] != nil {
		return slices.Concat(line, []byte(" return"))
	}
	return slices.Concat(line, []byte(" return nil"))
}

// buildWithoutWaiting returns a directory with programs in which syncrep admits and confirms every write at once. An overlay
// keeps that fault out of the product's source.
func buildWithoutWaiting(t *testing.T) string {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	pattern, err := filepath.Abs("../../cluster/backends/syncrep/*.go")
	check(err)
	files, err := filepath.Glob(pattern)
	check(err)

	dir, replaced, changes := t.TempDir(), map[string]string{}, 0
	for _, file := range files {
		source, err := os.ReadFile(file)
		check(err)
		changes += len(waitsForReplica.FindAll(source, -1))
		replaced[file] = filepath.Join(dir, filepath.Base(file))
		check(os.WriteFile(replaced[file], waitsForReplica.ReplaceAllFunc(source, returnAtOnce), 0o600))
	}
	if changes != 2 {
		t.Fatalf("waitsForReplica matches %d methods in %s instead of 2: adapt it", changes, pattern)
	}

	overlay, err := json.Marshal(map[string]any{"Replace": replaced})
	check(err)
	check(os.WriteFile(dir+"/overlay.json", overlay, 0o600))

	// With the Makefile's flags, only syncrep and its importers are compiled again.
	build := exec.Command("nice", "go", "build", "-buildvcs=false", "-trimpath", "-tags", "hashicorpmetrics", "-ldflags", "-s -w",
		"-overlay", dir+"/overlay.json", "-o", dir, "murder/cmd/murderd", "murder/cmd/murderctl")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dir
}
