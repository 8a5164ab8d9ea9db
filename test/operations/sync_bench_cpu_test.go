//go:build cyrus

package operations

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// usage is the CPU time of a process.
type usage struct {
	kind        string
	own, exited time.Duration // the latter is that of its children
}

// readUsage returns the processes that work for a pair, by ID: proc_pid_stat(5).
func (s *benchSite) readUsage(p *benchPair) map[int]usage {
	const tick = 10 * time.Millisecond

	cluster := s.realPlatform.cluster
	kinds := map[int]string{os.Getpid(): "clients+switch", cluster.PID("f1"): "frontend",
		cluster.PID(p.backend.Name): "agents", cluster.PID(p.replica.Name): "agents"}
	for _, id := range coordinators {
		kinds[cluster.PID(id)] = "coordinators"
	}

	all := map[int]usage{}
	dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range dirs {
		stat, err := os.ReadFile(dir + "/stat")
		if err != nil { // it has exited
			continue
		}
		open, end := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')')
		fields := strings.Fields(string(stat[end+1:]))
		number := func(field int) int { n, _ := strconv.Atoi(fields[field-3]); return n }

		pid, _ := strconv.Atoi(filepath.Base(dir))
		if session := number(6); session == p.backend.PID() || session == p.replica.PID() {
			program := strings.Replace(string(stat[open+1:end]), "murderd", "sync-watch", 1)
			all[pid] = usage{program, threadTime(dir), tick * time.Duration(number(16)+number(17))}
		} else if kinds[pid] != "" {
			all[pid] = usage{kind: kinds[pid], own: threadTime(dir)}
		}
	}
	return all
}

// threadTime is exact, unlike the ticks in the file stat.
func threadTime(dir string) (sum time.Duration) {
	threads, _ := filepath.Glob(dir + "/task/*/schedstat") // the pattern is valid
	for _, file := range threads {
		text, _ := os.ReadFile(file) // it may have exited
		var running time.Duration
		_, _ = fmt.Sscan(string(text), &running)
		sum += running
	}
	return sum
}

// usedBetween returns the CPU time by kind of process. Cyrus's processes that have exited meanwhile are one kind.
func usedBetween(before, after map[int]usage) map[string]time.Duration {
	used := map[string]time.Duration{}
	var exited time.Duration
	for pid, u := range after {
		used[u.kind] += u.own - before[pid].own
		exited += u.exited - before[pid].exited
	}
	for pid, u := range before {
		if _, runs := after[pid]; !runs {
			exited -= u.own + u.exited
		}
	}
	used["exited"] = max(exited, 0)
	return used
}
