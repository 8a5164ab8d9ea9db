package lifecycle

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// systemd's file descriptor store (sd_notify(3), FDSTORE=1) keeps sockets open from one process to the next. Unlike
// socket units it needs no second list of addresses. It is emptied when the service stops rather than restarts.

// firstInherited is SD_LISTEN_FDS_START.
const firstInherited = 3

// ErrNoManager means that no service manager runs this process.
var ErrNoManager = errors.New("no service manager")

// Store asks the service manager to pass a socket to the next process, under a name.
func Store(name string, socket syscall.Conn) error {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return ErrNoManager
	}
	return notifyWith("FDSTORE=1\nFDNAME="+url.QueryEscape(name), socket) // a name must not contain a colon
}

// Inherited returns the sockets that the previous process has stored, by name. It takes them out of the store, so that a
// drained or crashed node refuses clients instead of queueing them.
func Inherited() (map[string]*os.File, error) {
	names := strings.Split(os.Getenv("LISTEN_FDNAMES"), ":")
	count := len(names)
	if os.Getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) || os.Getenv("LISTEN_FDS") != strconv.Itoa(count) {
		return nil, nil
	}
	sockets := make(map[string]*os.File, count)
	var errs []error
	for i, escaped := range names {
		syscall.CloseOnExec(firstInherited + i)
		name, err := url.QueryUnescape(escaped)
		sockets[name] = os.NewFile(uintptr(firstInherited+i), name)
		errs = append(errs, err)
		names[i] = name
	}
	return sockets, errors.Join(append(errs, Withdraw(names))...)
}

// Withdraw takes sockets out of the store, and waits until the service manager has closed its copies.
func Withdraw(names []string) error {
	var errs []error
	for _, name := range names {
		errs = append(errs, Notify("FDSTOREREMOVE=1\nFDNAME="+url.QueryEscape(name)))
	}
	return errors.Join(append(errs, Settle())...)
}

// Settle waits until the service manager has processed all notifications (sd_notify_barrier(3)).
func Settle() error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	if err := errors.Join(notifyWith("BARRIER=1", w), w.Close(), r.SetReadDeadline(time.Now().Add(time.Second))); err != nil {
		return err
	}
	if _, err := r.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("waiting for the service manager: %w", err)
	}
	return nil
}

// notifyWith is Notify with a file descriptor.
func notifyWith(state string, file syscall.Conn) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	var sendErr error
	err = raw.Control(func(fd uintptr) { sendErr = notify(state, syscall.UnixRights(int(fd))) })
	return errors.Join(err, sendErr)
}
