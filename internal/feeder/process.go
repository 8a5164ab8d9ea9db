package feeder

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"murder/internal/csync"
)

const (
	channelPrefix = "murder-lane-"
	// ownSocket is the same text in all lanes. Cyrus names a user's lock file after it, and never removes that (sync_support.c, sync_lock).
	ownSocket = "/proc/self/cwd/socket"
	// exitLimit is how long sync_client has to finish a write to a mailbox.
	exitLimit = time.Second
)

// process is a rolling sync_client with a channel of its own. Cyrus logs nothing there, because sync_log_channels does not list it.
type process struct {
	log     string // the channel's
	conn    net.Conn
	started time.Time
	stop    func() // returns when it has exited
}

// startProcess returns when sync_client has been greeted. It then begins with the given entries.
func startProcess(ctx context.Context, client Client, dir string, number int, lines []string) (_ *process, err error) {
	channel := channelPrefix + strconv.Itoa(number)
	p := &process{log: filepath.Join(dir, channel, "log"), started: time.Now()}
	if err := os.MkdirAll(filepath.Dir(p.log), 0o700); err != nil {
		return nil, err
	}
	if err := os.WriteFile(p.log, batchText(lines), 0o640); err != nil {
		return nil, err
	}

	// Only Cyrus's user can reach the socket, on which sync_client does not log in (backend.c, backend_connect).
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, channel, "socket")})
	if err != nil {
		return nil, err
	}
	defer ln.Close()

	running, cancel := context.WithCancel(ctx)
	cmd := exec.CommandContext(running, client.Path)
	cmd.Args, cmd.Env = slices.Concat(client.Args, []string{"-n", channel, "-S", ownSocket}), client.Env
	cmd.Dir = filepath.Dir(p.log)
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, exitLimit
	cmd.SysProcAttr = diesWithParent()
	if err := cmd.Start(); err != nil {
		cancel()
		return nil, err
	}

	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = cmd.Wait() // Cyrus logs the cause
		ln.Close()
		os.RemoveAll(filepath.Dir(p.log))
	}()
	p.stop = func() { cancel(); <-exited }

	ln.SetDeadline(time.Now().Add(loginLimit))
	p.conn, err = ln.Accept()
	if err != nil {
		p.stop()
		return nil, fmt.Errorf("%s does not start; see Cyrus's log: %w", client.Path, err)
	}

	context.AfterFunc(running, func() { p.conn.Close() })
	_, _ = io.WriteString(p.conn, csync.Greeting+"murder feeder\r\n") // the next read fails too
	return p, nil
}

// removeChannels removes what the lanes of a crashed feeder have left. The sync log still has those entries.
func removeChannels(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if isLane, _ := filepath.Match(channelPrefix+"*", e.Name()); isLane && err == nil {
			err = os.RemoveAll(filepath.Join(dir, e.Name()))
		}
	}
	return err
}
