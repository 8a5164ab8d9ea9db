//go:build cyrus

package operations

import (
	"os"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/seed"
)

// TestFindsEarlyAcknowledgements shows that the checks work: they fail with frontends that do not wait for the replica.
func TestFindsEarlyAcknowledgements(t *testing.T) {
	if os.Getenv("MURDER_SCRIPT") != "" {
		t.Skip("only MURDER_SCRIPT is played")
	}
	if !beforeRelease() {
		t.Skip("run by make test-releases")
	}

	cyrus.Require(t)
	bin := t.TempDir()
	always := map[string]string{}
	for _, function := range waitsForReplica {
		always[function] = ""
	}
	buildWithout(t, always, []string{"build"},
		"-buildvcs=false", "-tags", "hashicorpmetrics", "-ldflags", "-s -w", "-o", bin, "murder/cmd/murderd", "murder/cmd/murderctl")
	expect := func(t *testing.T, o outcome, invariant string) {
		if o.failure == nil || o.failure.kind != invariant {
			t.Fatalf("got %v, want: %s\n%s", o.failure, invariant, o.account)
		}
		t.Logf("%.250s", o.failure)
	}

	eachScript(t, scriptFiles(t, "testdata/sync"), func(t *testing.T, sc script, invariant string) {
		expect(t, run(bin, sc), invariant)
	})
	t.Run("seed", func(t *testing.T) { expect(t, run(bin, generate(syncSeed)), early) })
	t.Run("kills", func(t *testing.T) {
		expect(t, killUnderAllChanges(t, bin, "require", 10, seed.From(1)), destroyed)
	})
}
