//go:build sim

package operations

import (
	"os"
	"runtime"
	"testing"
)

// simSeeds is how many fixed seeds make test-sim plays.
const simSeeds = 20

// TestSimulatedSeeds plays fixed seeds, or that of MURDER_SEED. With MURDER_SOAK it plays new ones for so long.
func TestSimulatedSeeds(t *testing.T) {
	if os.Getenv("MURDER_SCRIPT") != "" {
		t.Skip("only MURDER_SCRIPT is played")
	}
	var fixed []uint64
	for from := range uint64(simSeeds) {
		fixed = append(fixed, from+1)
	}
	eachSeed(t, fixed, runtime.GOMAXPROCS(0), func(t *testing.T, from uint64) {
		playWith(t, simulate, generateForSimulation(from))
	})
}

// TestSimulatedScripts plays the kept scripts, or those of MURDER_SCRIPT.
func TestSimulatedScripts(t *testing.T) {
	eachScript(t, scriptFiles(t, keptScripts...), func(t *testing.T, sc script, _ string) { playWith(t, simulate, sc) })
}
