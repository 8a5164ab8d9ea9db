// Package fence runs the program that powers a backend off (failover.fence_exec).
//
// A child of murderd.service inherits its sandbox, in which sudo, devices and home directories are out of reach. So the daemon asks
// murder-fence.socket, for which systemd starts a helper without a sandbox. The helper runs only the program that the configuration
// file names, so the daemon gains nothing else by it.
package fence

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"syscall"
	"time"
)

const (
	// SocketVariable is the environment variable in which the unit names the helper's socket.
	SocketVariable = "MURDER_FENCE_SOCKET"

	limit      = 2 * time.Minute
	maxMessage = 64 << 10
	maxOutput  = 200
)

type request struct {
	Argv   []string `json:"argv"`
	Server string   `json:"server"`
}

type response struct {
	// Ran is false if the helper's configuration has another program.
	Ran   bool   `json:"ran"`
	Error string `json:"error,omitempty"`
}

// Run runs argv with the servername appended: by the helper at socket if there is one that knows argv, and otherwise as a child.
func Run(ctx context.Context, socket string, argv []string, server string) (byHelper bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit+5*time.Second) // the helper's own limit comes first
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return false, execute(ctx, argv, server)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var r response
	if err = json.NewEncoder(conn).Encode(request{argv, server}); err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&r)
	}
	switch {
	case err != nil:
		return true, fmt.Errorf("no result from the helper (see journalctl -u 'murder-fence@*'): %w", cmp.Or(ctx.Err(), err))
	case !r.Ran:
		return false, execute(ctx, argv, server)
	case r.Error != "":
		return true, errors.New(r.Error)
	}
	return true, nil
}

// Serve is the helper. It handles one request, and kills the program if the daemon disconnects.
func Serve(ctx context.Context, in io.Reader, out io.Writer, argv []string) error {
	var req request
	if err := json.NewDecoder(io.LimitReader(in, maxMessage)).Decode(&req); err != nil {
		return fmt.Errorf("reading the request: %w", err)
	}
	r := response{Ran: len(argv) > 0 && slices.Equal(argv, req.Argv)}
	if r.Ran {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		go func() {
			_, _ = io.Copy(io.Discard, in) // any end means that the daemon no longer wants the server off
			cancel()
		}()

		if err := execute(ctx, argv, req.Server); err != nil {
			r.Error = err.Error()
		}
	}
	return json.NewEncoder(out).Encode(r)
}

// hostName keeps options and shell syntax out of the program's argument.
var hostName = regexp.MustCompile(`^[\pL\pN_][\pL\pN_.:-]*$`)

func execute(ctx context.Context, argv []string, server string) error {
	if len(server) > 255 || !hostName.MatchString(server) {
		return fmt.Errorf("%.80q is not a host name", server)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var out head
	cmd := exec.CommandContext(ctx, argv[0], slices.Concat(argv[1:], []string{server})...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, time.Second
	// A script's child would otherwise power the server off later, perhaps after its return.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) { // it may leave a child behind
		return fmt.Errorf("%w: %q", cmp.Or(ctx.Err(), err), bytes.TrimSpace(out))
	}
	return nil
}

// head keeps the beginning of a program's output.
type head []byte

func (h *head) Write(p []byte) (int, error) {
	*h = append(*h, p[:min(len(p), maxOutput-len(*h))]...)
	return len(p), nil
}
