// Package syncwatch keeps the rolling sync_client of a Cyrus master running. It only sends signals: the master starts the process.
//
// Before 3.12, the master disables a daemon that has failed five times in a row, until SIGHUP (master.c, reap_child). Before 3.6,
// sync_client doubles its pause after each failed connection, without a limit (sync_client.c, replica_connect).
//
// As the only part of murder that runs as Cyrus's user, it also publishes some of Cyrus's options for the agent (publish.go),
// handles its requests (requests.go), runs the feeder of a synchronous pair (feed.go), and repairs DAV databases after a crash (dav.go).
package syncwatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"syscall"
	"time"
)

const (
	checkEvery = 3 * time.Second
	// patience is above the ten seconds after which the master forgets earlier failures.
	patience = 15 * time.Second
	// maxReloadGap limits the growing pause between reloads that do not help. Each also runs Cyrus's periodic events.
	maxReloadGap = 5 * time.Minute
)

// state is that of sync_client.
type state int

const (
	unwanted state = iota // cyrus.conf does not have it, or the master is still starting
	missing
	disconnected
	connected
)

type action int

const (
	none action = iota
	reloadMaster
	stopClient
)

// policy decides from a series of observations.
type policy struct {
	state     state
	since     time.Time
	reloadGap time.Duration
}

func (p *policy) observe(s state, now time.Time) action {
	if s != p.state || p.since.IsZero() {
		p.state, p.since = s, now
	}

	switch lasted := now.Sub(p.since); {
	case lasted < patience:
	case s == connected:
		p.reloadGap = 0
	case s == disconnected:
		p.since = now
		return stopClient
	case s == missing && lasted >= p.reloadGap:
		p.since, p.reloadGap = now, min(2*max(p.reloadGap, patience), maxReloadGap)
		return reloadMaster
	}
	return none
}

// Run watches the master with that process ID, until it exits or ctx ends. It needs Linux, and Cyrus's user or root.
func Run(ctx context.Context, pid int, log *slog.Logger) error {
	if pid <= 0 { // systemd's value for a service that has stopped
		return nil
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		return err
	}

	m, p := &master{Process: process, lastStart: startTime(pid)}, &policy{}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(checkEvery): // also before the first check, because the master may still be starting
		}

		s, err := m.observe()
		if err == nil {
			err = m.perform(p.observe(s, time.Now()), log)
		}
		if errors.Is(err, os.ErrProcessDone) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("watching Cyrus's master, process %d: %w", pid, err)
		}
	}
}

func (m *master) perform(a action, log *slog.Logger) error {
	switch a {
	case reloadMaster:
		if err := checkReload(commandLine(m.Pid), m.lastStart); err != nil {
			log.Warn("sync_client is not running; check cyrus.conf, then reload Cyrus's master", "err", err)
			return nil
		}
		log.Warn("sync_client is not running; reloading Cyrus's master, which starts it")
		return m.Signal(syscall.SIGHUP)
	case stopClient:
		log.Warn("sync_client has no connection; restarting it", "pid", m.client)
		if err := syscall.Kill(m.client, syscall.SIGTERM); !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return nil
}
