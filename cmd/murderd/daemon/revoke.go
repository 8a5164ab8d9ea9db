package daemon

import (
	"context"
	"time"

	"murder/cluster/admin"
	clusterservice "murder/cluster/service"
	"murder/fsm"
	"murder/internal/auth"
)

const (
	revokeEvery = time.Second
	// rightsPollEvery is how often LDAP and SQL are asked about the administrators, proxies and MTAs that have logged in.
	rightsPollEvery = 5 * time.Second
	// rightsLookupLimit bounds the lookups of one pass over the sessions, which a reload waits for.
	rightsLookupLimit = 5 * time.Second
	// slowestLogin is how long after a change a login that was checked just before it can still become a session.
	slowestLogin = time.Minute
)

func (d *daemon) registerRevocation(h *clusterservice.Host) {
	d.removal.Register(h, d.cfg.Node.DataDir)
	d.identities.suspended = d.removal.Err
	h.Register(clusterservice.Service{Name: "revocation", Run: func(ctx context.Context) { d.watchRights(ctx, h.State) }})
	h.Register(clusterservice.Service{Name: "remote rights", Run: d.pollRights})
}

// pollRights is separate from watchRights, which a slow source must not delay.
func (d *daemon) pollRights(ctx context.Context) {
	for {
		select {
		case <-time.After(rightsPollEvery):
		case <-ctx.Done():
			return
		}
		if login := d.users.login.Load(); login != nil {
			login.PollRights(ctx, d.users.forget)
		}
	}
}

// watchRights covers what a reload does not: the node's removal, files that are reloaded automatically, and logins in progress.
func (d *daemon) watchRights(ctx context.Context, state func() *fsm.View) {
	var version, revocation uint64
	var again <-chan time.Time
	files := d.users.fingerprint()
	for tick := time.Tick(revokeEvery); ; {
		select {
		case <-tick:
		case <-again:
			d.closeRevoked(ctx)
		case <-ctx.Done():
			return
		}

		d.operations.closeRevoked()
		if d.removal.Err() != nil {
			d.sessions.Disconnect(func(s admin.Session) bool { return s.User != "" }, "this server has been taken out of service")
		}

		login := d.users.login.Load()
		if login == nil {
			continue
		}
		if now, last := d.users.fingerprint(), state().LastRevocation(); now != files || last != revocation {
			files, revocation = now, last
			login.RightsChanged()
		}
		if now := login.RightsVersion(); now != version {
			version, again = now, time.After(slowestLogin)
			d.closeRevoked(ctx)
		}
	}
}

// closeRevoked closes the sessions that rely on a removed right or credential.
func (d *daemon) closeRevoked(ctx context.Context) {
	d.operations.closeRevoked()
	login := d.users.login.Load()
	if login == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, rightsLookupLimit)
	defer cancel()
	revoked := login.Revoked(ctx)
	d.sessions.Disconnect(func(s admin.Session) bool {
		return revoked(auth.Grant{Protocol: s.Protocol, User: s.User, By: s.By, Admin: s.Admin})
	}, "the rights of this login have changed")
	d.sessions.Disconnect(func(s admin.Session) bool { return s.Credential.Revoked() }, "the credential of this login has been revoked")
}

// revocations implements auth.Revocations.
func (d *daemon) revocations(user string, digest func() string) (revoked, removed bool) {
	if d.node == nil { // as in userLocked
		return false, false
	}
	for _, c := range d.node.State().Revocations(user) {
		if c.ID == digest() {
			return true, c.State == fsm.CredentialRemoved
		}
	}
	return false, false
}

// credentialLine implements userlock.Config.Line.
func (d *daemon) credentialLine(user, label string) (file, digest string) {
	switch apps := d.users.apps.Load(); {
	case label == "" && d.users.file != nil:
		return d.cfg.Users.File, d.users.file.Digest(user)
	case label != "" && apps != nil:
		return d.cfg.Users.AppPasswords, apps.Digest(user, label)
	}
	return "", ""
}

func (o *operations) closeRevoked() {
	o.mu.Lock()
	srv := o.mupdate
	o.mu.Unlock()
	if srv != nil {
		srv.CloseRevoked()
	}
}

// fingerprint changes with the files that can grant rights or hold passwords.
func (u *users) fingerprint() (sum string) {
	if u.file != nil {
		sum += u.file.Fingerprint()
	}
	if apps := u.apps.Load(); apps != nil {
		sum += apps.Fingerprint()
	}
	if u.groups != nil {
		sum += u.groups.Fingerprint()
	}
	return sum
}
