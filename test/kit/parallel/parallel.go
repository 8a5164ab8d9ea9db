// Package parallel decides how many tests run at a time. It raises the default of go test's -parallel flag, which is one test
// per CPU, for packages whose tests mostly wait, and keeps their servers from starting all at once.
package parallel

import (
	"flag"
	"runtime"
	"strconv"
)

// limit keeps a large machine from running out of what does not grow with its CPUs: disk syncs, ports and descriptors.
const limit = 16

// PerCPU lets n tests per CPU run at a time, unless -parallel is given. TestMain calls it before it runs the tests.
func PerCPU(n int) {
	if err := flag.Set("test.parallel", strconv.Itoa(min(n*runtime.GOMAXPROCS(0), limit))); err != nil {
		panic(err) // not a test binary
	}
}
