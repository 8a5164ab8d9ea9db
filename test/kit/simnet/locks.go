//go:build sim

package simnet

import (
	"errors"
	"strings"
	_ "unsafe" // for go:linkname, which needs -ldflags=-checklinkname=0 here
)

// Go: runtime/runtime2.go. Both tables are indexed by the reason for which a goroutine waits.

//go:linkname waitReasons runtime.waitReasonStrings
var waitReasons [32]string

//go:linkname isIdle runtime.isIdleInSynctest
var isIdle [32]bool

// LetTimePassDuringLocks changes synctest for the rest of this process: a goroutine that waits for a mutex counts as blocked.
//
// Otherwise time stops permanently when the holder waits for the network, as crypto/tls and jobs.Task do. synctest is strict about
// that because a goroutine outside the bubble might unlock the mutex, so a process must have only one bubble and little else.
func LetTimePassDuringLocks() error {
	found := 0
	for i, reason := range waitReasons {
		if reason == "sync.Mutex.Lock" || strings.HasPrefix(reason, "sync.RWMutex.") {
			isIdle[i] = true
			found++
		}
	}
	if found != 3 {
		return errors.New("this Go release has other tables of wait reasons: adapt test/kit/simnet/locks.go")
	}
	return nil
}
