package daemon

import (
	"context"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"murder/cluster/backends"
	"murder/cluster/backends/checkup"
	"murder/cluster/backends/mtawait"
	"murder/cluster/backup/mailbackup"
	"murder/cluster/backup/mailrestore"
	"murder/cluster/mailboxes/provision"
	"murder/cluster/mailboxes/reconcile"
	"murder/cluster/moves/drain"
	"murder/cluster/moves/move"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairhistory"
	"murder/cluster/pairs/pairoptions"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/recovery"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/switchover"
	"murder/cluster/pairs/syncrep"
	clusterservice "murder/cluster/service"
	"murder/cluster/service/jobs"
	"murder/internal/backend"
	"murder/internal/config"
	"murder/internal/mbox"
	"murder/internal/placement"
)

// registerBackendServices adds the features that work on backends.
func (d *daemon) registerBackendServices(h *clusterservice.Host, registry *backends.Registry) {
	registry.SetAdmin(adminSettings(d.cfg, d.network))
	registry.Disks.SyncWatch, registry.Replicate = d.syncWatch(), d.syncrep.Replicate
	if d.cfg.IMAP.ProbeInterval.Never() {
		registry.Health.StopRoutineProbes()
	}
	runner := jobs.New(h, jobs.Config{})
	d.delegate.Register(h, registry)
	d.provision.Register(h, provision.Config{Backends: registry, Placement: d.servedPlacement, Account: d.newUserAccount,
		AppPasswords: d.appPasswordsOf, AppDatabases: d.appDatabasesOf, ForgetLogins: d.forgetLogins,
		RemoveOldFiles: d.mover.RemoveOldFiles, Backups: &d.mailBackup, KickAll: d.sessions.KickAll, Profile: pairoptions.Current})
	d.undeleter.Register(h, registry)
	d.checkup.Register(h, checkup.Config{Backends: registry, Frontend: d.checkedFrontend, Logins: d.operations.logins,
		Replication: d.pairStatus.CheckReplication})
	d.reconciler.Register(h, reconcile.Config{Backends: registry, Migrating: d.cfg.Migration.Master != "", Doubt: d.syncrep.Doubt,
		Every: func() time.Duration { return d.reloaded.Load().Reconcile.Every.Duration }})
	d.relay.Register(h, d.relayConfig(registry))
	d.pairs.Register(h)
	d.monitor.Register(h, replication.Config{Backends: registry, Relay: &d.relay, Pairs: &d.pairs, Ping: d.pairStatus.Ping})
	d.syncrep.Register(h, d.syncrepConfig(registry))
	fenceExec := func() []string { return d.reloaded.Load().Failover.FenceExec }
	d.pairStatus.Register(h, pairstatus.Config{Backends: registry, Pairs: &d.pairs, Monitor: &d.monitor, FenceExec: fenceExec})
	d.failover.Register(h, failover.Config{Backends: registry, Jobs: runner, Relay: &d.relay, Sync: &d.syncrep, Pairs: &d.pairs,
		Monitor: &d.monitor, Status: &d.pairStatus, FenceExec: fenceExec})
	d.recovery.Register(h, recovery.Config{Backends: registry, Jobs: runner, Relay: &d.relay, Sync: &d.syncrep,
		Stalled: d.failover.StalledReturn})
	pairoptions.Register(h, d.syncWatch())
	d.capacity.Register(h, registry, d.syncWatch())
	d.restored.Register(h, registry, d.failover.RepairRestored)
	d.console.history.Register(h, pairhistory.Config{Statuses: d.pairStatus.Local,
		File: filepath.Join(d.cfg.Node.DataDir, "pair-history.json")})
	d.console.quotas.Register(h, registry)
	d.enroll.Register(h, d.enrollConfig(registry))
	mtaWait := mtawait.Register(h, mtawait.Config{Settle: d.moveSettle, DataDir: d.cfg.Node.DataDir})
	d.domains.OnBackendLookup = mtaWait.NoteLookup
	d.mover.Register(h, move.Config{Backends: registry, Jobs: runner, Settings: d.moveSettings, TempDir: d.cfg.Node.DataDir,
		Occupants: d.services.occupants, MTAWait: mtaWait, Barrier: d.relay.Barrier})
	d.switchover.Register(h, switchover.Config{Backends: registry, Jobs: runner, Relay: &d.relay, Occupants: d.services.occupants,
		Socketmap: d.cfg.Serves() && d.cfg.Listens("socketmap"), MTAWait: mtaWait})
	d.planner.Register(h, drain.Config{Mover: &d.mover, Backends: registry, Placement: d.servedPlacement})
	d.mailBackup.Register(h, mailbackup.Config{Backends: registry, TempDir: d.cfg.Node.DataDir,
		Settings: func() config.MailBackup { return d.current().Backup.Mail },
		SaveMap:  func(ctx context.Context, w io.Writer) error { return d.node.Backup(ctx, w) }})
	d.restorer.Register(h, mailrestore.Config{Backends: registry, Backups: &d.mailBackup, Barrier: d.relay.Barrier})
}

func (d *daemon) syncrepConfig(registry *backends.Registry) syncrep.Config {
	works := func(ctx context.Context, server mbox.Server) bool {
		return registry.Responds(ctx, server) && !registry.Health.OpensNothing(ctx, server)
	}
	cfg := syncrep.Config{Barrier: d.relay.Barrier, Responds: works, Unrouted: d.lacksProxyTransport,
		Pairs: &d.pairs, Monitor: &d.monitor, DataDir: d.cfg.Node.DataDir}
	if d.cfg.Serves() {
		cfg.Recent = &d.userStatus.Recent
	}
	return cfg
}

func (d *daemon) moveSettle() (wait time.Duration, explicit bool) {
	settle := d.reloaded.Load().Move.Settle
	return settle.Duration, settle.Explicit
}

func (d *daemon) moveSettings() move.Settings {
	m := d.reloaded.Load().Move
	return move.Settings{Keep: m.Keep.Duration, RetryDelay: m.RetryDelay.Duration,
		Timeout: m.Timeout.Duration, Rate: uint64(m.Rate)}
}

// servedPlacement returns where this node places new users, or nil unless it is serving as a frontend.
func (d *daemon) servedPlacement() *placement.Config {
	if !d.serving.Load() || !d.cfg.Serves() {
		return nil
	}
	return new(d.placement())
}

// checkedFrontend returns what the checks need of a frontend, or nil unless this node is serving as one.
func (d *daemon) checkedFrontend() *checkup.Frontend {
	if !d.serving.Load() || !d.cfg.Serves() {
		return nil
	}
	f := &checkup.Frontend{Backends: d.backends, Namespace: namespace(&d.cfg.Namespace), Own: d.own.listens,
		Watch: !d.cfg.IMAP.ProbeInterval.Never()}
	for _, svc := range []backend.Service{backend.IMAP, backend.LMTP, backend.Sieve, backend.POP3} {
		if d.cfg.Listens(svc.String()) {
			f.Services = append(f.Services, svc)
		}
	}
	// No name is guessed, not even "cyrus": a backend with autocreate_quota would give a wrong guess an inbox.
	f.Admins = slices.DeleteFunc(d.sameNames(d.current().Users.Admins), func(name string) bool { return strings.HasPrefix(name, "group:") })
	return f
}

// logins are the last logins of backends at this node's MUPDATE server.
func (o *operations) logins() (list []checkup.Login) {
	o.mu.Lock()
	srv := o.mupdate
	o.mu.Unlock()
	if srv == nil {
		return nil
	}
	for _, l := range srv.Logins() {
		list = append(list, checkup.Login{Peer: l.Peer, Identity: l.Identity, Known: l.Known, Servers: l.Servers,
			Refusal: l.Refusal, Fenced: l.Fenced, Unauthorized: l.Unauthorized, Age: time.Since(l.At)})
	}
	return list
}
