package daemon

import (
	"context"
	"errors"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/backends/provision"
	"murder/internal/auth"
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
func (d *daemon) appPasswordsOf(user mbox.UserID) (file string, labels []string) {
	if apps := d.users.apps.Load(); apps != nil {
		labels = apps.Labels(string(user))
	}
	return d.cfg.Users.AppPasswords, labels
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
