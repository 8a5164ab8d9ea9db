package main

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
		Admins: d.sameNames(c.Admins), Proxies: d.sameNames(c.Proxies), Pause: pause(c.Pause), Failures: d.users.failures,
		Groups: d.users.groups, Webmail: webmail, DomainAdmins: c.AdminScope == "domain" && d.cfg.Namespace.VirtDomains,
		BackendIdentities: d.sameNames(d.cfg.BackendIdentities()), SharedNames: c.SharedNames,
		HasMailbox: func(user string) bool {
			e, ok := d.node.View().Get(namespace(&d.cfg.Namespace).Inbox(mbox.UserID(user)))
			return ok && (e.State == mbox.Active || e.Transfer)
		},
		Locked: d.userLocked, Canonical: canonical(&d.cfg.Namespace), Recent: &d.userStatus.Recent,
		Logger: d.log, Metrics: d.reg,
	})
	d.users.login.Store(m)
	return m, nil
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
