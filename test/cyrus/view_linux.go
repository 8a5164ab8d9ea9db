package cyrus

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// viewScript changes what a Cyrus process sees of the system, within its own mount namespace: a
// /dev that holds the usual devices and the rig's log socket, the rig's services and hosts, and the
// /usr of the node's Cyrus release.
const viewScript = `
view=$1 root=$2; shift 2
set -e
mount --make-rprivate /
mount --no-mtab --all --fstab "$view/fstab"
[ -z "$root" ] || mount --bind -o ro "$root/usr" /usr
set +e
`

// superviseScript is the first process of a node: SIGTERM reaches the server in order, a second one all its
// processes, as systemd would have it, and when the server has gone, or this process is killed, the kernel ends
// all that is left.
//
// With $SYNC_WATCH (see Node.RunSyncWatch) it also starts sync-watch, and again at each SIGUSR1. That process looks others up
// by their IDs, so it needs the /proc of the node's PID namespace.
const superviseScript = viewScript + `
watch() {
	MURDER_SYNC_WATCH_SOCKET=$SYNC_WATCH/socket setpriv --reuid=cyrus --regid=mail --init-groups --no-new-privs -- \
		"$SYNC_WATCH/murderd" sync-watch --agent-user 0 $server >>"$SYNC_WATCH/log" 2>&1 &
}
if [ -n "$SYNC_WATCH" ]; then
	mount -t proc proc /proc && mount --bind "$MURDERD" "$SYNC_WATCH/murderd" &&
		mount --bind "$SYNC_CLIENT" "$SYNC_WATCH/real/sync_client" && mount --bind "$SYNC_WATCH/gate" "$SYNC_CLIENT" || exit
fi

"$@" &
server=$!
trap 'kill -TERM $server; trap "kill -TERM -1" TERM' TERM
[ -z "$SYNC_WATCH" ] || { trap watch USR1; watch; }
while kill -0 $server 2>/dev/null; do wait $server; status=$?; done
exit $status
`

// runScript gives its place to one tool, as the user that Cyrus runs as.
const runScript = viewScript + `
exec setpriv --reuid=cyrus --regid=mail --init-groups -- "$@"
`

// view is the directory with the files of the private view.
type view string

func newView(dir string, services, hosts string) (view, error) {
	v := view(filepath.Join(dir, "view"))
	if err := v.writeMounts(); err != nil {
		return "", err
	}
	old, err := os.ReadFile("/etc/services")
	if err != nil && !os.IsNotExist(err) {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(string(v), "services"), []byte(services+string(old)), 0o644); err != nil {
		return "", err
	}
	return v, v.setHosts(hosts)
}

// writeMounts prepares the view's /dev, and lists the mounts in a file. A process for each would cost more than most tools do.
func (v view) writeMounts() error {
	dev := filepath.Join(string(v), "dev")
	errs := []error{os.MkdirAll(dev+"/shm", 0o755), os.Symlink("/proc/self/fd", dev+"/fd"), os.Symlink(v.logSocket(), dev+"/log")}

	var fstab []byte
	for _, name := range []string{"null", "zero", "full", "random", "urandom", "tty"} {
		if _, err := os.Stat("/dev/" + name); err == nil {
			errs = append(errs, os.WriteFile(dev+"/"+name, nil, 0o644))
			fstab = fmt.Appendf(fstab, "/dev/%[2]s %[1]s/%[2]s none bind\n", dev, name)
		}
	}
	fstab = fmt.Appendf(fstab, `view %[1]s/dev/shm tmpfs mode=1777
%[1]s/dev /dev none rbind
%[1]s/services /etc/services none bind
%[1]s/hosts /etc/hosts none bind
`, v)

	return errors.Join(append(errs, os.WriteFile(filepath.Join(string(v), "fstab"), fstab, 0o644))...)
}

// logSocket is where the collector listens.
func (v view) logSocket() string { return filepath.Join(string(v), "log") }

// supervise returns a command that runs a server under the view; it dies with this process.
func (v view) supervise(root string, args ...string) *exec.Cmd {
	cmd := exec.Command("/bin/sh", append([]string{"-c", superviseScript, "node", string(v), root}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setsid:     true,
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGKILL,
	}
	return cmd
}

// tool returns a command that runs one of Cyrus's tools under the view.
func (v view) tool(root string, args ...string) *exec.Cmd {
	cmd := exec.Command("/bin/sh", append([]string{"-c", runScript, "tool", string(v), root}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setsid:     true,
		Cloneflags: syscall.CLONE_NEWNS,
		Pdeathsig:  syscall.SIGKILL,
	}
	return cmd
}

// tryNamespaces reports why the namespaces cannot be had.
func tryNamespaces() error {
	cmd := exec.Command("/bin/sh", "-c", "mount --make-rprivate / && mount -t tmpfs try /mnt")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID}
	out, err := cmd.CombinedOutput()
	if err != nil && len(out) > 0 {
		return &exec.Error{Name: strings.TrimSpace(string(out)), Err: err}
	}
	return err
}
