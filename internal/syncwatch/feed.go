package syncwatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"murder/internal/csync"
	"murder/internal/feeder"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	// feedRetry is the pause after a failed connection to the relay.
	feedRetry = time.Second
	// takeoverGap is above the ten seconds after which the master forgets an exit of sync_client.
	takeoverGap = 12 * time.Second
	signalPoll  = 500 * time.Millisecond
	killLimit   = 5 * time.Second
)

var errNoClient = errors.New("Cyrus's master runs no rolling sync_client")

// Feed runs the feeder for the master with that process ID whenever the relay asks for it, until ctx ends.
func Feed(ctx context.Context, pid int, log *slog.Logger) {
	var last string
	for pause := time.Duration(0); sleep.For(ctx, pause); {
		pause = checkEvery
		server, err := cyrus(pid).describe()
		if err != nil { // the watch reports a missing client
			continue
		}

		var stopped time.Time
		running, interrupt := context.WithCancelCause(ctx)
		kill, watch := server.StopClient, sync.OnceFunc(func() {
			go func() { interrupt(cyrus(pid).awaitSignal(running)) }()
		})
		server.StopClient = func() error {
			defer watch()
			stopped = time.Now()
			return kill()
		}
		started, err := feeder.Run(running, server, log)
		interrupt(nil)

		switch {
		case started && stopped.IsZero(): // it would probably fail again
			pause = takeoverGap
		case !errors.Is(err, csync.ErrNoRoles):
			pause = max(feedRetry, takeoverGap-time.Since(stopped))
		}

		if ctx.Err() == nil && (started || err.Error() != last) {
			log.Info("Cyrus's own sync_client replicates", "cause", err)
		}
		last = err.Error()
	}
}

// describe fails unless the master runs a rolling sync_client.
func (c cyrus) describe() (feeder.Server, error) {
	m := &master{Process: &os.Process{Pid: int(c)}}
	conf, err := c.config()
	if err == nil {
		_, err = m.clientCommand()
	}
	if err != nil {
		return feeder.Server{}, err
	}

	option := func(name string) string { return conf.OptionOf("sync_client", name) }
	return feeder.Server{
		Dir:       filepath.Join(conf.Option("configdirectory"), "sync"),
		Namespace: mbox.Namespace{Deleted: conf.Option("deletedprefix")},
		Agent:     net.JoinHostPort(option("sync_host"), cmp.Or(option("sync_port"), strconv.Itoa(csync.DefaultPort))),
		Name:      option("sync_authname"), Password: option("sync_password"),
		Client: m.clientCommand, StopClient: m.killClient,
	}, nil
}

// refreshClient scans all processes only if the last one has exited, so that it is quick otherwise.
func (m *master) refreshClient() (err error) {
	if !m.isClient(m.client) {
		m.client, err = m.findClient()
	}
	return err
}

func (m *master) clientCommand() (feeder.Client, error) {
	if err := m.refreshClient(); err != nil || m.client == 0 {
		return feeder.Client{}, cmp.Or(err, errNoClient)
	}

	split := func(file string) []string {
		return strings.Split(strings.TrimSuffix(readProc(m.client, file), "\x00"), "\x00")
	}
	path, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", m.client))
	// The environment has CYRUS_ISDAEMON, without which -r would fork (sync_client.c, main).
	return feeder.Client{Path: path, Args: split("cmdline"), Env: split("environ")}, err
}

// awaitSignal returns when the sync_client that waits for the feeder's lock has woken up. Only a signal does that, as when Cyrus is
// stopped or reloaded. The master would wait for that process for ever (master.c, begin_shutdown).
func (c cyrus) awaitSignal(ctx context.Context) error {
	m, last := &master{Process: &os.Process{Pid: int(c)}}, map[int]string{}
	for sleep.For(ctx, signalPoll) {
		if err := m.refreshClient(); err != nil || last[m.client] == "" && !hasLogOpen(m.client) {
			continue
		}

		count := statusField(m.client, "voluntary_ctxt_switches")
		if before := last[m.client]; before != "" && count != "" && count != before {
			return errors.New("Cyrus's master has signalled its sync_client")
		}
		last = map[int]string{m.client: count}
	}
	return nil
}

// hasLogOpen is true from just before the lock (sync_log.c, sync_log_reader_begin).
func hasLogOpen(pid int) bool {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	return slices.ContainsFunc(files, func(file string) bool {
		target, _ := os.Readlink(file)
		return filepath.Base(target) == "log-run"
	})
}

// killClient uses SIGKILL, because a process that waits for a lock ignores SIGTERM (lock_fcntl.c, lock_setlock).
func (m *master) killClient() error {
	if err := m.refreshClient(); err != nil || m.client == 0 {
		return err
	}
	if err := syscall.Kill(m.client, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
		return err
	}

	for deadline := time.Now().Add(killLimit); m.isClient(m.client); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			return fmt.Errorf("sync_client, process %d, does not exit", m.client)
		}
	}
	return nil
}
