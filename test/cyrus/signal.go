package cyrus

import (
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
)

// processes are those of a node that runs, by the names of their programs.
func (n *Node) processes() (map[int]string, error) {
	out, err := exec.Command("ps", "-o", "pid=,comm=", "-s", strconv.Itoa(n.PID())).Output()
	if err != nil {
		return nil, fmt.Errorf("the processes of %s: %w", n.Name, err)
	}
	all := map[int]string{}
	for line := range strings.Lines(string(out)) {
		pid, program, _ := strings.Cut(strings.TrimSpace(line), " ")
		if id, err := strconv.Atoi(pid); err == nil {
			all[id] = program
		}
	}
	return all, nil
}

// signal sends a signal to all processes of one program, or of the node if program is empty.
func (n *Node) signal(sig syscall.Signal, program string) error {
	all, err := n.processes()
	if err != nil {
		return err
	}
	for pid, name := range all {
		if program == "" || name == program {
			if e := syscall.Kill(pid, sig); !errors.Is(e, syscall.ESRCH) {
				err = errors.Join(err, e)
			}
		}
	}
	return err
}

// Pause stops all processes of a node without ending them. The second pass stops those that the master has started
// since the first one listed them, such as for a frontend's probe.
func (n *Node) Pause() error {
	return errors.Join(n.signal(syscall.SIGSTOP, ""), n.signal(syscall.SIGSTOP, ""))
}

// Resume continues the processes of a paused node.
func (n *Node) Resume() error { return n.signal(syscall.SIGCONT, "") }

// Reload has a node's later processes read its configuration anew. Cyrus: those that serve a session end after it.
func (n *Node) Reload() error { return n.signal(syscall.SIGHUP, "master") }

// Servers are the processes of one program, in no order: others after it has ended and was started anew.
func (n *Node) Servers(program string) ([]int, error) {
	all, err := n.processes()
	var pids []int
	for pid, name := range all {
		if name == program {
			pids = append(pids, pid)
		}
	}
	return pids, err
}
