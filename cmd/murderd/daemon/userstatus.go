package daemon

import (
	"context"
	"path/filepath"
	"time"

	"murder/cluster/backends"
	"murder/cluster/consensus/storage"
	"murder/cluster/pairs/syncrep"
	clusterservice "murder/cluster/service"
	"murder/cluster/users/userstatus"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/recent"
)

func (d *daemon) registerUserStatus(h *clusterservice.Host) {
	cfg := userstatus.Config{Frontend: d.probedFrontend, Tester: d.loginTester,
		Namespace: namespace(&d.cfg.Namespace), Lookup: d.delegate.Lookup, LookupLeaderless: d.delegate.LookupLeaderless,
		DialAdmin: func(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
			return d.node.Backends().Admin(backends.ReachInService).Dial(ctx, server)
		},
		Bypassed:        func() bool { return !d.domains.LastBackendLookup().IsZero() },
		UnprotectedFrom: syncrep.UnprotectedFrom,
		Readers:         d.events.Readers,
		LastSaved:       d.mailBackup.LastSaved,
		TraceDir:        d.traceDir(),
	}
	if d.cfg.Serves() {
		cfg.Recipient = d.mapping().Recipient
	}
	d.userStatus.Register(h, cfg)
}

func (d *daemon) traceDir() string { return filepath.Join(d.cfg.Node.DataDir, "trace") }

// persistTrace keeps a frontend's delivery records on disk. Another node removes those of an earlier role.
func (d *daemon) persistTrace() {
	dir := d.traceDir()
	if !d.cfg.Serves() {
		if err := recent.RemoveFiles(dir); err != nil {
			d.log.Warn("cannot remove old trace files", "dir", dir, "err", err)
		}
		return
	}

	disk := storage.DataDir{Path: d.cfg.Node.DataDir}
	d.userStatus.Recent.Persist(recent.Storage{Dir: dir, Log: d.log,
		Spare: func() int64 { return disk.Space().Spare() },
		Limits: func() (time.Duration, int64) {
			c := d.current().Trace
			return c.Keep.Duration, c.MaxSize
		}})
}

// probedFrontend returns what a user's checks need of a frontend, or nil unless this node is serving as one.
func (d *daemon) probedFrontend() *userstatus.Frontend {
	if !d.serving.Load() || !d.cfg.Serves() {
		return nil
	}
	f := &userstatus.Frontend{Namespace: namespace(&d.cfg.Namespace), Backends: d.backends, Login: d.users.login.Load(),
		Autocreate: d.cfg.IMAP.Autocreate, Sieve: d.cfg.Listens("sieve"), Recipient: d.mapping().Recipient}
	for _, protocol := range []string{"pop3", "imap"} {
		if d.cfg.Listens(protocol) {
			f.Protocol = protocol
		}
	}
	d.operations.mu.Lock()
	defer d.operations.mu.Unlock()
	if srv := d.operations.lmtp; srv != nil {
		f.ProbeRecipient, f.ProbeLMTP = srv.ProbeRecipient, srv.Probe
	}
	return f
}
