// Package signals keeps SIGHUP and SIGPIPE from killing a node: systemd counts both as a clean exit and would not restart it
// (systemd.service(5), Restart=).
//
// Importing it catches SIGHUP, and the program then calls Keep or Release. It has few imports, so that it is initialized
// before the libraries, which take most of the time until main.
package signals

import (
	"os"
	"os/signal"
	"syscall"
)

var hup = make(chan os.Signal, 1)

func init() { signal.Notify(hup, syscall.SIGHUP) }

// Keep handles both signals for the rest of the process's life. The channel holds a SIGHUP until it is received.
func Keep() (reload <-chan os.Signal) {
	// Not signal.Ignore, which child processes would inherit (execve(2)).
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	return hup
}

// Release gives SIGHUP its usual effect again, for a command that is not a node.
func Release() { signal.Stop(hup) }
