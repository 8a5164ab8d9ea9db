package harness

import (
	"os"
	"testing"
)

// IsLong reports whether this is a run of `make test-long`, which repeats tests more often and with more data than other targets.
func IsLong() bool { return os.Getenv("MURDER_LONG") != "" }

// Long skips a test outside `make test-long`. The behaviour that it tests needs a short form too.
func Long(t testing.TB) {
	t.Helper()
	if !IsLong() {
		t.Skip("run by make test-long")
	}
}

// Repeat returns how often to repeat something: long in `make test-long`, otherwise short.
func Repeat(short, long int) int {
	if IsLong() {
		return long
	}
	return short
}
