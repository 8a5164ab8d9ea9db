package hosts

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

const isolatedVariable = "MURDER_ISOLATED"

// isolateScript stays outside the namespaces, to clean up. The inner shell is their init process: when it exits, the kernel
// kills all others, even stopped ones, and removes the mounts and interfaces.
const isolateScript = `
TMPDIR=$(mktemp -d "${TMPDIR:-/tmp}/hXXXX") && chmod 755 "$TMPDIR" && export TMPDIR || exit
unshare --net --pid --mount-proc --kill-child sh -c 'ip link set lo up && "$@"; exit $?' init "$@" &
trap 'trap "" TERM; kill -KILL $!; sleep 1' TERM
wait $!
status=$?
[ -n "$MURDER_KEEP" ] || rm -rf "$TMPDIR"
exit $status
`

// Available returns why Isolated cannot work on this machine, or nil.
func Available() error {
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		return fmt.Errorf("TUN devices: %w", err)
	}
	if err := shell("unshare --net --pid --mount-proc --kill-child ip link set lo up"); err != nil {
		return fmt.Errorf("root, namespaces, iproute2 and util-linux: %w", err)
	}
	return nil
}

// Isolated returns a command that runs this test program again, in new network, mount and PID namespaces. It leaves no process,
// mount or temporary file, even if this process is killed. It cannot download anything.
func Isolated(args ...string) *exec.Cmd {
	cmd := exec.Command("sh", append([]string{"-c", isolateScript, "isolate", os.Args[0]}, args...)...)
	cmd.Env = append(os.Environ(), isolatedVariable+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
	return cmd
}

// IsIsolated reports whether this process was started by Isolated.
func IsIsolated() bool { return os.Getenv(isolatedVariable) != "" }

// inNewNamespace runs setup in a new network namespace, which exists for as long as the returned file is open.
func inNewNamespace(setup func() error) (*os.File, error) {
	const current = "/proc/thread-self/ns/net"

	runtime.LockOSThread()
	home, err := os.Open(current)
	if err != nil {
		return nil, err
	}
	defer home.Close()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return nil, fmt.Errorf("creating a network namespace: %w", err)
	}

	ns, err := os.Open(current)
	if err == nil {
		err = setup()
	}

	if back := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); back != nil {
		return nil, errors.Join(err, back) // the thread stays locked, and exits with the goroutine
	}
	runtime.UnlockOSThread()
	return ns, err
}

// interfaceScript leaves only 127.0.0.1 on the loopback interface if the hosts use other addresses of 127/8.
const interfaceScript = `
ip link set lo up
case $2 in 127.*)
	ip addr del 127.0.0.1/8 dev lo
	ip addr add 127.0.0.1/32 dev lo
	echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet
esac
ip addr add "$2/24" dev "$1" scope global
ip link set "$1" up
`

// newInterface creates a TUN interface in this thread's namespace. TUN has no ARP, so no error reveals a dead host.
func newInterface(addr string) (*os.File, error) {
	req, err := unix.NewIfreq("wire%d")
	if err != nil {
		return nil, err
	}
	req.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)

	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("opening TUN: %w", err)
	}
	err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
	if err == nil {
		err = shell(interfaceScript, req.Name(), addr)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("creating the interface of %s: %w", addr, err)
	}
	return os.NewFile(uintptr(fd), req.Name()), nil
}

func shell(script string, args ...string) error {
	if out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
