package handover

import (
	"os"
	"syscall"
)

// flush makes the same call as the log store (bbolt, bolt_linux.go).
func flush(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }
