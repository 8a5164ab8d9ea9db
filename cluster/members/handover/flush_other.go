//go:build !linux

package handover

import "os"

func flush(f *os.File) error { return f.Sync() }
