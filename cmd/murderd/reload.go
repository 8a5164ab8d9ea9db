package main

import (
	"errors"
	"sync/atomic"

	"murder/cluster"
	"murder/cluster/backends"
	"murder/internal/config"
	"murder/internal/lifecycle"
	"murder/internal/obs"
)

type reloadState struct{ atomic.Pointer[config.Config] }

// reload takes over what may change while running: the level of the log, users, MUPDATE identities, the certificate, how
// backends are reached, for how long connections to them are kept, when snapshots are taken, and the schedule of backups.
func (d *daemon) reload() {
	lifecycle.Reloading()
	defer lifecycle.Notify(lifecycle.Ready)
	cfg, err := config.Load(d.file)
	if err != nil {
		d.log.Error("configuration reload failed; keeping the old settings", "file", d.file, "err", err)
		return
	}
	if cfg.Node.Role != d.cfg.Node.Role { // an emptied file, say, whose defaults are those of a coordinator
		d.log.Error("configuration reload failed: changing the role needs a restart", "file", d.file, "role", cfg.Node.Role)
		return
	}
	errs := []error{obs.SetLevel(d.level, cfg.Log.Level), d.users.reload()}
	errs = append(errs, d.reloadCertificates(cfg))
	errs = append(errs, d.node.Backends().Reload(func() (backends.Settings, error) { return d.frontendSettings(&cfg.Backends) }))
	errs = append(errs, d.loadIdentities(cfg))
	errs = append(errs, d.node.Tune(cluster.Tuning{SnapshotInterval: cfg.Cluster.SnapshotInterval.Duration,
		SnapshotThreshold: cfg.Cluster.SnapshotThreshold, TrailingLogs: cfg.Cluster.TrailingLogs}))
	d.backups.Configure(cfg.Backup)
	d.reloaded.Store(cfg)
	d.node.Backends().SetAdmin(adminSettings(cfg))
	d.services.reload(cfg)
	if err := errors.Join(errs...); err != nil {
		d.log.Error("configuration reload was incomplete", "err", err)
		return
	}
	d.log.Info("reloaded", "hint", "listeners and limits change with a restart only")
}
