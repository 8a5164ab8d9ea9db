package daemon

import (
	"slices"

	"murder/internal/auth"
	"murder/internal/mbox"
)

// mechanisms returns how mail clients log in.
func (d *daemon) mechanisms() (*auth.Mechanisms, error) {
	if m := d.users.login.Load(); m != nil {
		return m, nil
	}
	c := &d.cfg.Users
	source, err := d.openSources()
	if err != nil {
		return nil, err
	}
	further, err := d.openFurther()
	if err != nil {
		return nil, err
	}
	webmail, err := prefixes(c.Webmail)
	if err != nil {
		return nil, err
	}
	m := auth.NewMechanisms(auth.Config{
		Separator: c.Separator, External: auth.CertificateName(c.Certificate...),
		Source: source, Further: further, Mechs: orNil(upper(c.Mechs)), AllowPlaintext: c.AllowPlaintext,
		Rights: d.rights(), Pause: pause(c.Pause), Failures: d.users.failures,
		Groups: d.users.groups, Webmail: webmail, SharedNames: c.SharedNames,
		HasMailbox: func(user string) bool {
			e, ok := d.node.View().Get(namespace(&d.cfg.Namespace).Inbox(mbox.UserID(user)))
			return ok && (e.State == mbox.Active || e.Transfer)
		},
		Locked: d.userLocked, Bindings: &d.locks, Suspended: d.removal.Err, Canonical: canonical(&d.cfg.Namespace), Recent: &d.userStatus.Recent,
		Audit: d.events.Opened, Logger: d.log, Metrics: d.reg,
	})
	d.users.login.Store(m)
	return m, nil
}

func (d *daemon) rights() auth.Rights {
	c := d.current()
	return auth.Rights{
		Admins: d.sameNames(c.Users.Admins), Proxies: d.sameNames(c.Users.Proxies),
		DomainAdmins: c.Users.AdminScope == "domain" && c.Namespace.VirtDomains,
		// The backends may still trust the identities from before a reload.
		BackendIdentities: d.sameNames(slices.Concat(c.BackendIdentities(), d.cfg.BackendIdentities())),
	}
}

// fileErrors returns why files of users, groups or app passwords could not be reloaded.
func (u *users) fileErrors() (errs []error) {
	if u.file != nil {
		errs = append(errs, u.file.Err())
	}
	if u.groups != nil {
		errs = append(errs, u.groups.Err())
	}
	if apps := u.apps.Load(); apps != nil {
		errs = append(errs, apps.Err())
	}
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// sameNames returns names of the configuration as they are after a login.
func (d *daemon) sameNames(names []string) []string {
	list := slices.Clone(names)
	for i, name := range list {
		if id, err := canonical(&d.cfg.Namespace)(name); err == nil {
			list[i] = id
		}
	}
	return list
}
