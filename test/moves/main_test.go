package moves

import (
	"testing"

	"murder/test/kit/harness"
	"murder/test/kit/parallel"
)

var testsPerCPU = 2

func TestMain(m *testing.M) {
	parallel.PerCPU(testsPerCPU)
	harness.Exit(m.Run())
}
