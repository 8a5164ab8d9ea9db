package harness

import (
	"fmt"
	"io/fs"
	"path"
	"strings"

	"murder/test/kit/safety"
)

// panics returns the first panic in each log of a cluster, in a form that keeps test/ci from retrying the package. The last
// lines of a log, which a failed test prints, may not include it.
func panics(dir fs.FS) string {
	var b strings.Builder
	files, _ := fs.ReadDir(dir, ".") // a cluster that failed to start may have none
	for _, f := range files {
		if ext := path.Ext(f.Name()); ext != ".log" && ext != ".out" {
			continue
		}
		log, _ := fs.ReadFile(dir, f.Name())
		at := 0
		for line := range strings.Lines(string(log)) {
			if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") || safety.RecoveredPanic.MatchString(line) {
				fmt.Fprintf(&b, "panic: in %s\n%.4000s\n", f.Name(), log[at:])
				break
			}
			at += len(line)
		}
	}
	return b.String()
}
