package upgrade

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/wait"
)

// firstLineAs sends a request from a socket that belongs to an account. It returns "" if the server disconnects.
func firstLineAs(t *testing.T, uid int, addr, request string) string {
	t.Helper()
	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		controlErr := raw.Control(func(fd uintptr) { err = syscall.Fchown(int(fd), uid, -1) })
		return errors.Join(controlErr, err)
	}}
	conn, err := dialer.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	_ = conn.SetDeadline(time.Now().Add(patience)) // the server may have closed the connection
	_, _ = io.WriteString(conn, request)
	line, _ := bufio.NewReader(conn).ReadString('\n')
	return line
}

// 0.6.0 refuses node.trusted_accounts, so a load balancer or script must keep working until the operator has been able to list it.
func TestLocalAccountWorksUntilFinalized(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to act as another account")
	}
	p := build(t)
	c := harness.Start(t, harness.Options{Bin: p.older, Coordinators: 1, Args: []string{"--demo-backends", "0",
		"--set", "cluster.auto_finalize=never", "--set", `f1/pop3.proxies=["127.0.0.0/8"]`}})
	for _, id := range []string{"f1", "c1"} {
		c.Use(id, p.newer)
		if err := errors.Join(c.Stop(id), c.Start(id)); err != nil {
			t.Fatal(err)
		}
		await(t, c, id, newer)
	}
	const stranger = 54321
	responses := func() (pop3, list string) {
		return firstLineAs(t, stranger, c.Addr("f1", "pop3"), "PROXY TCP4 192.0.2.7 192.0.2.1 1234 110\r\n"),
			firstLineAs(t, stranger, c.Addr("f1", "http"), "GET /v1/list HTTP/1.0\r\n\r\n")
	}

	if pop3, list := responses(); !strings.HasPrefix(pop3, "+OK") || !strings.Contains(list, "200 OK") {
		t.Fatalf("before the finalization: %q, %q", pop3, list)
	}
	c.AwaitOutput(t, "c1", "doctor", `add "54321" to node.trusted_accounts`, "once the upgrade is finalized")
	plan, err := exec.CommandContext(t.Context(), filepath.Join(p.newer, "murderctl"), "--addr", c.Env("C1_ADMIN"), "cluster", "finalize", "--plan").CombinedOutput()
	if err != nil || !strings.Contains(string(plan), "54321 will be refused a connection as a load balancer") {
		t.Errorf("the plan: %v: %s", err, plan)
	}

	murderctl(t, p, c, "cluster", "finalize", "--yes")
	wait.Until(t, patience, "both are refused", func() bool {
		pop3, list := responses()
		return pop3 == "" && strings.Contains(list, "403")
	})
}
