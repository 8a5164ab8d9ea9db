//go:build !unix

package storage

// diskSpace is not known on this system.
func diskSpace(string) Space { return Space{} }

// FreeSpace is not known on this system.
func FreeSpace(string) uint64 { return MinFree }
