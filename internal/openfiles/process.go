package openfiles

import (
	"errors"
	"math"
	"os"
	"runtime"
	"syscall"
)

// Unlimited stands for a limit that is infinite or unknown.
const Unlimited = math.MaxInt32

// Limit returns how many files this process may open.
func Limit() int {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil {
		return Unlimited
	}
	// Go raises the soft limit to one below the hard limit (syscall/rlimit.go). Operators know the latter.
	if l.Cur == l.Max-1 {
		l.Cur = l.Max
	}
	return int(min(l.Cur, Unlimited))
}

// Exhausted reports whether err means that this process or its host can open no more files.
func Exhausted(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// measure returns the number of open files, 0 if the system does not tell, and the limit.
func measure() (open, limit int) {
	const path = "/proc/self/fd"
	limit = Limit()
	if runtime.GOOS != "linux" {
		return 0, limit
	}
	if info, err := os.Stat(path); err == nil && info.Size() > 0 { // the size is the count since Linux 6.2
		return int(info.Size()), limit
	}
	dir, err := os.Open(path)
	if Exhausted(err) {
		return limit, limit
	} else if err != nil {
		return 0, limit
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(0) // a partial count is better than none
	return len(names), limit
}
