//go:build cyrus

package moves

import "murder/test/cyrus"

// onDisk is the TempDir of a rig that must not be in memory.
var onDisk = cyrus.RunInMemory()

func init() {
	if onDisk != "" {
		testsPerCPU = 3 // with more, the CPUs are overloaded and servers miss their timeouts
	}
}
