package daemon

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/migration"
	"murder/cluster/peer/identity"
	clusterservice "murder/cluster/service"
	"murder/internal/mbox"
	"murder/lmtp"
	"murder/mupdate"
)

// What operators ask the running program for, beside the map.
// The parts appear here as they start.
type operations struct {
	mu      sync.Mutex
	mupdate *mupdate.Server // nil if it is not served
	lmtp    *lmtp.Server    // nil if it is not served
}

func (o *operations) addMUPDATE(s *mupdate.Server) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mupdate = s
}

// followers are who follows the map at this node.
func (o *operations) followers() []netip.Addr {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mupdate == nil {
		return nil
	}
	return o.mupdate.Followers()
}

// signOns are how clients have signed on at this node's MUPDATE server.
func (o *operations) signOns() (list []admin.SignOn) {
	o.mu.Lock()
	srv := o.mupdate
	o.mu.Unlock()
	if srv == nil {
		return nil
	}
	for _, s := range srv.SignOns() {
		seen := admin.SignOn{Peer: s.Peer, Mechanism: s.Mechanism, Failures: s.Failures, Reason: s.Reason}
		for _, server := range s.Servers {
			seen.Servers = append(seen.Servers, string(server))
		}
		seen.Signed, seen.Failed = time.Since(s.Signed), time.Since(s.Failed)
		list = append(list, seen)
	}
	return list
}

func (o *operations) addLMTP(s *lmtp.Server) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lmtp = s
}

// spool returns the directory for messages, and why none can be kept there; nil also where no mail is delivered.
func (o *operations) spool() (dir string, trouble error) {
	o.mu.Lock()
	srv := o.lmtp
	o.mu.Unlock()
	if srv == nil {
		return "", nil
	}
	return srv.Spool()
}

// clear forgets the servers, which have been shut down.
func (o *operations) clear() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mupdate, o.lmtp = nil, nil
}

// registerServices adds the services of this process to its node.
func (d *daemon) registerServices(h *clusterservice.Host, registry *backends.Registry) {
	d.registerProcess(h)
	d.sessions.Register(h, namespace(&d.cfg.Namespace), d.canonicalUser)
	d.isolation.Register(h)
	d.registerConsole(h)
	d.registerReload(h)
	d.settings.Register(h, d.publishedSettings(), d.sharedSettings)
	d.registerRevocation(h)
	d.registerDebug(h)
	d.registerLocks(h)
	d.identities.grants.Register(h, d.identities.verifyClaim)
	d.registerUserStatus(h)
	d.registerBackendServices(h, registry)
}

// registerProcess adds the calls that coordinators send to this process.
func (d *daemon) registerProcess(h *clusterservice.Host) {
	d.host = h
	h.Register(clusterservice.Service{Name: "process", Calls: []clusterservice.Call{
		askForget.Handle(func(_ context.Context, _ identity.Member, user string) (bool, error) {
			d.users.forget(d.canonicalUser(user))
			return true, nil
		}),
		migration.AskFollowers.Handle(func(context.Context, identity.Member, clusterservice.None) ([]netip.Addr, error) {
			return d.operations.followers(), nil
		}),
		migration.AskSignOns.Handle(func(context.Context, identity.Member, clusterservice.None) ([]admin.SignOn, error) {
			return d.operations.signOns(), nil
		}),
	}})
}

// Backends implements admin.Process.
func (d *daemon) Backends(ctx context.Context, ping bool) (admin.BackendList, error) {
	read := d.node.Backends().List
	if ping {
		read = d.node.Backends().Ping
	}
	list, err := read(ctx)

	capacities := d.capacity.Read(ctx)
	for i, b := range list.Backends {
		list.Backends[i].Capacity = capacities[mbox.Server(b.Server)]
	}
	return list, err
}

// AllowShrink implements admin.Process.
func (d *daemon) AllowShrink() error {
	d.operations.mu.Lock()
	srv := d.operations.mupdate
	d.operations.mu.Unlock()
	if srv == nil {
		return &admin.Error{Code: http.StatusConflict, Message: "this node does not serve MUPDATE yet"}
	}
	srv.AllowShrink()
	d.log.Warn("an operator allowed the next dump to be smaller")
	return nil
}

// findings are what this process has to say to an operator.
func (d *daemon) findings() []admin.Finding {
	list := d.openFilesFindings()
	problem := func(kind, subject string, next admin.Diagnosis, format string, args ...any) {
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: kind, Subject: subject, Diagnosis: next, Detail: fmt.Sprintf(format, args...)})
	}
	if dir, trouble := d.operations.spool(); trouble != nil {
		problem("spool", dir,
			admin.Diagnose("unwritable", "A frontend cannot write to its spool "+dir,
				admin.Do("make it writable for murderd's user and free space on it, or set lmtp.spool_dir to another directory")),
			"cannot accept messages, so all mail is deferred: %v", trouble)
	}
	d.users.retry()
	for _, name := range slices.Sorted(maps.Keys(d.users.remotes)) {
		for server, err := range d.users.remotes[name].Down() {
			problem("sign-on", server,
				admin.Diagnose(admin.VerdictDown, "The authentication server "+server+" is unreachable",
					admin.Do("query it again, for any user").On(admin.Reporter).Run("murderctl user test NAME")),
				"users.%s: %v", name, err)
			if d.users.remotes[name].Unavailable() {
				list[len(list)-1].Urgency = admin.UrgencyNow
			}
		}
	}
	list = slices.Concat(list, d.certificateFindings(), d.socketmapFindings(), d.fenceFindings(), d.accountFindings())
	if text := d.backups.Trouble(time.Now()); text != "" {
		problem("backup", d.current().Backup.Dir,
			admin.Diagnose("failing", "Scheduled backups to "+d.current().Backup.Dir+" are failing",
				admin.Do("save one by hand").Run("murderctl backup save map-$(date +%s).snapshot"),
				admin.Do("find the cause").On(admin.Reporter).Run("journalctl -u murderd -g backup")),
			"%s", text)
	}
	return list
}

var _ admin.Process = (*daemon)(nil)
