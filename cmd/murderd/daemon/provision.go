package daemon

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/provision"
	"murder/internal/auth"
	"murder/internal/auth/sql"
	"murder/internal/mbox"
	"murder/proxy/imap"
)

// newUserAccount implements provision.Config.Account.
func (d *daemon) newUserAccount(ctx context.Context, user mbox.UserID) (provision.Account, error) {
	login := d.users.login.Load()
	if login == nil {
		return provision.Account{}, nil
	}
	account, err := login.Recheck(ctx, string(user), auth.Conn{Protocol: "imap"})
	if errors.Is(err, auth.ErrUnavailable) {
		return provision.Account{}, err
	}
	return provision.Account{Unknown: errors.Is(err, auth.ErrUnknownUser), Home: account.Home}, nil
}

// appPasswordsOf implements provision.Config.AppPasswords.
func (d *daemon) appPasswordsOf(user mbox.UserID) (file string, list []auth.AppPassword) {
	if apps := d.users.apps.Load(); apps != nil {
		list = apps.List(string(user))
	}
	return d.cfg.Users.AppPasswords, list
}

// appDatabasesOf implements provision.Config.AppDatabases.
func (d *daemon) appDatabasesOf(ctx context.Context, user mbox.UserID) (sources []string, _ error) {
	if d.users.login.Load() == nil { // the sources are not open
		return nil, nil
	}
	for _, source := range d.cfg.Users.AppSources() {
		found, err := d.users.remotes[source].(*sql.Source).HasPasswords(ctx, string(user))
		if err != nil {
			return sources, fmt.Errorf("users.%s: %w", source, err)
		}
		if found {
			sources = append(sources, source)
		}
	}
	return sources, nil
}

// forgetLogins implements provision.Config.ForgetLogins.
func (d *daemon) forgetLogins(user mbox.UserID) {
	if d.users.login.Load() != nil {
		d.users.forget(string(user))
	}
}

// auditIMAP implements imap.Config.Audit.
func (d *daemon) auditIMAP(c imap.AdminChange) {
	text := "was " + c.Event
	if c.Unknown {
		text = "may have been " + c.Event
	} else if c.Error != "" {
		text = "could not be " + c.Event
	}
	if len(c.Details) > 0 {
		text += " (" + strings.Join(c.Details, ", ") + ")"
	}
	d.audit(admin.SiteEvent{By: c.By, From: "IMAP, " + c.Peer, Subject: c.Subject, Text: text, Error: c.Error})
}
