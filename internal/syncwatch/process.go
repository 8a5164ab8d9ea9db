package syncwatch

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"murder/internal/cyrusconf/syntax"
)

// master is a running Cyrus master.
type master struct {
	*os.Process
	client    int       // the process ID of its sync_client when that was last seen
	lastStart time.Time // of the master or, if later, of a sync_client
}

func (m *master) observe() (state, error) {
	args := commandLine(m.Pid)
	if err := m.Signal(syscall.Signal(0)); err != nil {
		return unwanted, err
	}
	if !CanReload(m.Pid) {
		return unwanted, nil
	}

	text, err := os.ReadFile(confPath(args))
	if err != nil || !wantsClient(string(text)) {
		return unwanted, err
	}

	if !m.isClient(m.client) {
		m.client, err = m.findClient()
		if started := startTime(m.client); started.After(m.lastStart) {
			m.lastStart = started
		}
	}
	switch {
	case m.client == 0:
		return missing, err
	case mayBeConnected(m.client):
		return connected, nil
	}
	return disconnected, nil
}

// CanReload reports whether a process is a master that survives SIGHUP. That signal would kill a wrapper, and a master that
// still runs the jobs of START (master.c, main).
func CanReload(pid int) bool {
	return strings.HasSuffix(commandLine(pid)[0], "master") && catchesHangup(pid)
}

func catchesHangup(pid int) bool {
	caught, _ := strconv.ParseUint(statusField(pid, "SigCgt"), 16, 64) // 0 if it has exited
	return caught&(1<<(syscall.SIGHUP-1)) != 0
}

// statusField returns a value of proc_pid_status(5), or "".
func statusField(pid int, name string) string {
	_, rest, _ := strings.Cut(readProc(pid, "status"), "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(value)
}

func confPath(args []string) string { return flagValue(args, "-M", "/etc/cyrus.conf") }

// flagValue returns the path that a flag names, or else the given one.
func flagValue(args []string, flag, path string) string {
	for i, arg := range args {
		if arg == flag && i+1 < len(args) {
			path = args[i+1]
		} else if attached, ok := strings.CutPrefix(arg, flag); ok {
			path = attached
		}
	}
	return path
}

// wantsClient is false for a file with a syntax error, on which a reload would stop the master (masterconf.c, process_section).
func wantsClient(cyrusConf string) bool {
	sections, err := syntax.Sections(cyrusConf)
	if err != nil {
		return false
	}

	wanted := false
	for _, s := range sections {
		for _, e := range s.Entries {
			if !s.Ignored && e.Flaw != "" {
				return false
			}
			wanted = wanted || !s.Ignored && s.Name == "DAEMON" && isRolling(e)
		}
	}
	return wanted
}

// isRolling recognizes the rolling replication of the default channel.
func isRolling(e syntax.Entry) bool {
	has := func(flag string) bool {
		_, ok := e.Flags[flag]
		return ok
	}
	return e.Program == "sync_client" && (has("R") || has("r")) && !has("n") && !has("S")
}

func (m *master) findClient() (int, error) {
	entries, err := os.ReadDir("/proc")
	for _, e := range entries {
		if pid, _ := strconv.Atoi(e.Name()); m.isClient(pid) { // 0 for other files
			return pid, nil
		}
	}
	return 0, err
}

func (m *master) isClient(pid int) bool {
	_, stat, _ := strings.Cut(readProc(pid, "stat"), " (sync_client) ")
	fields := strings.Fields(stat) // the state and the parent: proc_pid_stat(5)
	if len(fields) < 2 || fields[1] != strconv.Itoa(m.Pid) {
		return false
	}
	e, err := syntax.ParseEntry(`client cmd="` + strings.Join(commandLine(pid), " ") + `"`)
	return err == nil && isRolling(e)
}

// mayBeConnected is false only if the process is known to have no TCP socket.
func mayBeConnected(pid int) bool {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	return len(files) == 0 || slices.ContainsFunc(files, func(file string) bool {
		if target, err := os.Readlink(file); !strings.HasPrefix(target, "socket:") {
			return err != nil
		}
		protocol := make([]byte, 32)
		_, err := unix.Getxattr(file, "system.sockprotoname", protocol)
		return err != nil || bytes.Contains(protocol, []byte("TCP"))
	})
}

// startTime is up to a second late, because Linux rounds the boot time down. It is zero if the process has exited.
func startTime(pid int) time.Time {
	const startField, tick = 19, 10 * time.Millisecond // counted from the state: proc_pid_stat(5)
	stat := readProc(pid, "stat")
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	system, err := os.ReadFile("/proc/stat")
	if err != nil || len(fields) <= startField {
		return time.Time{}
	}

	var ticks, boot int64
	_, btime, _ := strings.Cut(string(system), "\nbtime ")
	if _, err := fmt.Sscan(fields[startField]+" "+btime, &ticks, &boot); err != nil {
		return time.Time{}
	}
	return time.Unix(boot+1, 0).Add(time.Duration(ticks+1) * tick)
}

func commandLine(pid int) []string { return strings.Split(readProc(pid, "cmdline"), "\x00") }

// readProc returns "" if the process has exited.
func readProc(pid int, file string) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	return string(text)
}
