//go:build !linux

package socket

import (
	"syscall"
	"time"
)

// BoundRetransmission does nothing: only Linux has such a bound.
func BoundRetransmission(syscall.Conn, time.Duration) error { return nil }
