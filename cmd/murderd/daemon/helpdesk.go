package daemon

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/backends"
	"murder/cluster/mailboxes/provision"
	"murder/cluster/mailboxes/undelete"
	"murder/cluster/peer/outcome"
	clusterservice "murder/cluster/service"
	"murder/cluster/users/userlock"
	"murder/fsm"
	"murder/internal/auth"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

func (d *daemon) registerLocks(h *clusterservice.Host) {
	d.locks.Register(h, userlock.Config{
		Namespace: namespace(&d.cfg.Namespace), Recipient: d.recipientOf, Disconnect: d.sessions.Disconnect, Forget: d.users.forget,
		Line: d.credentialLine, Outbox: filepath.Join(d.cfg.Node.DataDir, "revocations.json"),
		Account: func(ctx context.Context, typed string) (string, bool) {
			login := d.users.login.Load()
			if login == nil {
				return "", false
			}
			name, known, _ := login.AccountName(ctx, typed, auth.Conn{Protocol: "imap"}) // the node that was asked reports an invalid name
			return name, known
		},
	})
}

// userLocked implements auth.Config.Locked.
func (d *daemon) userLocked(user string) bool {
	if d.node == nil { // no listener opens before the node, so this is no client's login
		return false
	}
	_, locked := d.node.State().UserLock(user)
	return locked
}

// maxDeletedShown bounds the kept copies in the details of a mailbox.
const maxDeletedShown = 50

// Detail implements admin.Node. Which names are deleted copies depends on the process's namespace.
func (h host) Detail(name string) admin.Detail {
	d := h.Node.Detail(name)
	v, ns := h.State(), namespace(&h.daemon.cfg.Namespace)
	if spelling := names.Argument(v, ns, mbox.Name(name)); spelling != name {
		d.Spelling = spelling
	}

	copies := names.Deleted(v, ns, mbox.Name(name))
	for _, c := range copies[:min(len(copies), maxDeletedShown)] {
		d.Deleted = append(d.Deleted, admin.DeletedCopy{Name: string(c.Name), Original: string(c.Original), Server: string(c.Location.Server()), At: c.At})
	}
	return d
}

// Repair implements admin.Node. It restores no record of a mailbox that its backend is known to lack: the folder would be
// listed, but could not be opened.
func (h host) Repair(ctx context.Context, req admin.RepairRequest) (admin.RepairPlan, error) {
	if req.Do != admin.DoRestore {
		return h.Node.Repair(ctx, req)
	}
	plan, err := h.Node.Repair(ctx, admin.RepairRequest{Do: req.Do, Name: req.Name})
	if err != nil {
		return plan, err
	}
	lookup, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	found, err := h.daemon.delegate.Lookup(lookup, mbox.Server(plan.After.Server), []mbox.Name{mbox.Name(req.Name)})
	advice := "it was renamed, or its mail is only in the backend's backups"
	if d := h.Detail(req.Name); len(d.Deleted) > 0 {
		advice = "Cyrus has kept a deleted copy: " + admin.Suggest("mailbox undelete", cmp.Or(d.Spelling, req.Name))
	}
	switch {
	case err == nil && found[0] != cyrusadmin.Present:
		return admin.RepairPlan{}, outcome.Refuse("%s does not have %s; %s", plan.After.Server, req.Name, advice)
	case req.Apply:
		return h.Node.Repair(ctx, req)
	case err != nil:
		plan.Plan += ". The backend could not be asked (" + err.Error() + "). If it lacks the mailbox, " + advice
	}
	return plan, nil
}

func (d *daemon) helpDeskRoutes() []admin.Route {
	return slices.Concat(userlock.Routes(&d.locks), undelete.Routes(&d.undeleter), provision.Routes(&d.provision), names.Routes(names.Config{
		State:     func() *fsm.View { return d.node.State() },
		Namespace: func() mbox.Namespace { return namespace(&d.cfg.Namespace) },
		Backends: func() []mbox.Server {
			return d.node.Backends().Names(backends.InUse | backends.Registered | backends.Authorized | backends.EverLoggedIn)
		},
	}))
}
