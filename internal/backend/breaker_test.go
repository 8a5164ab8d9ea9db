package backend

import (
	"fmt"
	"io"
	"os"
	"syscall"
	"testing"
	"time"
)

// A restart must not lock users out for longer than it takes.
func TestSlowShutdownLeavesBreakerClosed(t *testing.T) {
	for cause, open := range map[error]bool{syscall.ECONNRESET: false, io.EOF: false, os.ErrDeadlineExceeded: true, syscall.EHOSTUNREACH: true} {
		var b breaker
		now := time.Now()
		b.failed(now.Add(-2*dialEach), now, false, fmt.Errorf("no greeting: %w", cause))
		if b.open(now) != open {
			t.Errorf("after a long wait that ended with %q, open is %v", cause, !open)
		}
	}
}
