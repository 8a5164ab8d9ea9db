package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster"
	"murder/cluster/admin"
	"murder/cluster/backends"
	clusterservice "murder/cluster/service"
	"murder/internal/config"
	"murder/internal/lifecycle"
	"murder/internal/obs"
	"murder/internal/textfile"
)

// reloadState is the configuration in use, and how it differs from the file that was last reloaded.
type reloadState struct {
	atomic.Pointer[config.Config]
	audit func(admin.SiteEvent)

	mu          sync.Mutex
	failure     error
	failedSince time.Time
	needRestart []string
}

// current returns the configuration in use. Read reloadable keys from it, and not from d.cfg.
func (d *daemon) current() *config.Config { return cmp.Or(d.reloaded.Load(), d.cfg) }

// reload applies the keys that package config declares as reloadable.
func (d *daemon) reload() {
	_ = lifecycle.Reloading() // tellReady has logged it if the service manager cannot be notified
	defer func() { _ = lifecycle.Notify(lifecycle.Ready) }()
	cfg, changes, err := d.prepareReload()
	if err != nil {
		d.reloaded.fail(err)
		d.log.Error("configuration reload failed; keeping the old settings", "file", d.file, "err", err)
		d.auditReload("could not be reloaded", nil, true)
		return
	}
	err = d.apply(cfg)
	d.reloaded.finish(changes.NeedRestart, err)
	if len(changes.NeedRestart) > 0 {
		d.log.Warn("changed keys need a restart, and keep their old values until then", "keys", strings.Join(changes.NeedRestart, " "))
	}
	// The users files have findings of their own, which end when a file is repaired.
	err = errors.Join(err, d.users.reload())
	d.closeRevoked(context.Background())
	if err != nil {
		d.log.Error("configuration reload was incomplete", "err", err)
		d.auditReload("was partly reloaded", changes.Applied, true)
		return
	}
	d.log.Info("reloaded", "changed", strings.Join(changes.Applied, " "))
	d.auditReload("was reloaded", changes.Applied, false)
}

// auditReload records the names of keys, but neither values nor the error, which may quote a password.
func (d *daemon) auditReload(text string, keys []string, failed bool) {
	e := admin.SiteEvent{Subject: "the configuration of " + d.cfg.Node.ID, Text: text, By: admin.UnknownOperator, From: "SIGHUP"}
	if len(keys) > 0 {
		e.Text += " (" + strings.Join(keys, ", ") + ")"
	}
	if failed {
		e.Error = "see the node's log"
	}
	d.reloaded.audit(e)
}

// prepareReload reads the configuration and the files that it names, and changes nothing.
func (d *daemon) prepareReload() (cfg *config.Config, changes config.Changes, err error) {
	text, err := textfile.ReadRaw(d.file)
	if err != nil {
		return nil, changes, err
	}
	next, err := config.Parse(text, d.file)
	if err != nil {
		return nil, changes, err
	}
	cfg, changes = d.current().Reload(next)
	// A truncated file has defaults in their place, and would remove identities and backends.
	for _, key := range []string{"node.id", "node.role", "node.data_dir"} {
		if slices.Contains(changes.NeedRestart, key) {
			return nil, changes, fmt.Errorf("%s has changed: check that this is the node's own, complete file; an intended change needs a restart", key)
		}
	}
	if !setsAKey.Match(text) && len(changes.Applied) > 0 {
		return nil, changes, fmt.Errorf("%s is empty, or has only comments", d.file)
	}
	return cfg, changes, checkFiles(cfg)
}

var setsAKey = regexp.MustCompile(`(?m)^[^#\n]*=`)

// checkFiles loads the certificates and passwords without which a start or a reload fails.
func checkFiles(cfg *config.Config) error {
	if err := checkCertificates(cfg); err != nil {
		return err
	}
	trial := &daemon{cfg: cfg}
	if cfg.Serves() {
		if _, err := trial.frontendSettings(&cfg.Backends); err != nil {
			return err
		}
	}
	if trial.authenticatesBackends() {
		return trial.identities.load(&cfg.MUPDATE)
	}
	return nil
}

// apply fails only if a file has changed since prepareReload.
func (d *daemon) apply(cfg *config.Config) error {
	d.reloaded.Store(cfg)
	if login := d.users.login.Load(); login != nil {
		login.SetRights(d.rights())
	}
	d.backups.Configure(cfg.Backup)
	d.mailBackup.Reload()
	d.domains.Set(cfg.Socketmap.ASCIIDomains())
	d.node.Backends().SetAdmin(adminSettings(cfg, d.network))
	d.services.reload(cfg)
	return errors.Join(
		obs.SetLevel(d.level, cfg.Log.Level),
		d.reloadCertificates(cfg),
		d.node.Backends().Reload(func() (backends.Settings, error) { return d.frontendSettings(&cfg.Backends) }),
		d.loadIdentities(cfg),
		d.tuneSnapshots(),
	)
}

// tuneSnapshots has no effect before the node has joined a cluster.
func (d *daemon) tuneSnapshots() error {
	c := &d.current().Cluster
	return d.node.Tune(cluster.Tuning{SnapshotInterval: c.SnapshotInterval.Duration, SnapshotThreshold: c.SnapshotThreshold, TrailingLogs: c.TrailingLogs})
}

func (r *reloadState) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure == nil {
		r.failedSince = time.Now()
	}
	r.failure = err
}

func (r *reloadState) finish(needRestart []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.needRestart, r.failure, r.failedSince = needRestart, err, time.Now()
}

func (d *daemon) registerReload(h *clusterservice.Host) {
	d.reloaded.audit = h.Audit
	successful := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "murder_config_last_reload_successful", Help: "0 from a failed configuration reload until one succeeds, otherwise 1.",
	}, func() float64 {
		d.reloaded.mu.Lock()
		defer d.reloaded.mu.Unlock()
		if d.reloaded.failure != nil {
			return 0
		}
		return 1
	})
	h.Register(clusterservice.Service{Name: "configuration", Findings: d.reloadFindings, Metrics: successful})
}

func (d *daemon) reloadFindings() (list []admin.Finding) {
	add := func(detail string, next admin.Diagnosis, since time.Time) {
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "configuration", Subject: d.file, Detail: detail, Diagnosis: next, Since: since})
	}
	for _, err := range d.users.fileErrors() {
		add(fmt.Sprintf("logins use the earlier contents of a file: %v", err),
			admin.Diagnose("invalid-file", "The running settings differ from the files",
				admin.Do("repair the file; it is reloaded automatically")),
			time.Time{})
	}
	r := &d.reloaded
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.failure != nil: // a restart is no safe advice now
		add("the last reload failed, so the old settings are in use, and the next start may fail: "+strings.Join(strings.Fields(r.failure.Error()), " "),
			admin.Diagnose("reload-failed", "The running settings differ from the files",
				admin.Run("murderd config check").On(admin.Reporter),
				admin.Do("correct the error, and reload").On(admin.Reporter).Run("systemctl reload murderd")),
			r.failedSince)
	case len(r.needRestart) > 0:
		add("changed keys need a restart: "+strings.Join(r.needRestart, ", "),
			admin.Diagnose("needs-restart", "The running settings differ from the files",
				admin.Do("restart murderd; restart coordinators one at a time").On(admin.Reporter).
					Run("systemctl restart murderd")),
			time.Time{})
	}
	return list
}
