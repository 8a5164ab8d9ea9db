package cyrus

import (
	"errors"
	"fmt"
	"log/syslog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Load is what a node has done during a measurement.
type Load struct {
	Logins, Processes, Syncs int
	Lines, Errors            []string // of its log, without the debug level
}

// MeasureLoad watches the backends for a while, and returns their load by name. It needs strace.
func (r *Rig) MeasureLoad(period time.Duration) (loads map[string]*Load, err error) {
	loads = make(map[string]*Load)
	for _, n := range r.Backends() {
		loads[n.Name] = new(Load)
		finish, failure := n.trace(loads[n.Name])
		if failure != nil {
			return nil, failure
		}
		defer func() { err = errors.Join(err, finish()) }()
	}

	r.log.setTap(func(severity int, line string) {
		name, _, _ := strings.Cut(line, "/")
		load := loads[name]
		if load == nil || severity == int(syslog.LOG_DEBUG) {
			return
		}
		load.Lines = append(load.Lines, line)
		if severity <= int(syslog.LOG_ERR) {
			load.Errors = append(load.Errors, line)
		}
		if strings.Contains(line, "login: ") {
			load.Logins++
		}
	})
	defer r.log.setTap(nil)

	time.Sleep(period)
	return loads, nil
}

func (c *collector) setTap(tap func(severity int, line string)) {
	c.flush()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tap = tap
}

// trace counts a node's new processes and disk syncs until finish is called.
func (n *Node) trace(load *Load) (finish func() error, err error) {
	processes, err := n.processes()
	if err != nil {
		return nil, err
	}
	file := filepath.Join(n.dir, "strace.out")
	cmd := exec.Command("strace", "-f", "-o", file, "-e", "trace=execve,fsync,fdatasync")
	for pid := range processes {
		cmd.Args = append(cmd.Args, "-p", strconv.Itoa(pid))
	}
	var messages strings.Builder
	cmd.Stderr = &messages
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	return func() error {
		ended := errors.Join(cmd.Process.Signal(os.Interrupt), cmd.Wait())
		if !strings.Contains(messages.String(), " attached") {
			return fmt.Errorf("strace: %s: %w", &messages, ended)
		}
		calls, err := os.ReadFile(file)
		load.Processes, load.Syncs = strings.Count(string(calls), "execve("), strings.Count(string(calls), "sync(")
		return err
	}, nil
}
