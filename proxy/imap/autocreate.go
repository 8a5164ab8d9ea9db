package imap

import (
	"context"
	"errors"
	"log/slog"

	"murder/internal/auth"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// autocreate gives the session's user an INBOX if the map has none. A failure does not prevent the login.
func (s *session) autocreate(account auth.Account) {
	if !s.cfg.Autocreate || s.admin {
		return
	}
	if _, err := s.find(s.view.Inbox()); errors.Is(err, errNoMailbox) {
		s.srv.createInbox(s.ctx, s.log(), s.user, account)
		s.mapChanged()
	}
}

// Autocreate does the same for a user who has logged in by another protocol. Placement lives here, so POP3 calls it.
func (srv *Server) Autocreate(ctx context.Context, account auth.Account) {
	user := mbox.UserID(account.Name)
	if !srv.cfg.Autocreate || account.Admin || account.ByAdmin && account.Source == "" { // the last may be a typing error
		return
	}
	if srv.locateInbox(ctx, user) == locate.NotFound {
		srv.createInbox(ctx, srv.cfg.Logger.With("user", account.Name), user, account)
	}
}

func (srv *Server) locateInbox(ctx context.Context, user mbox.UserID) locate.Status {
	locator := locate.Locator{Directory: srv.cfg.Directory, Timeout: srv.cfg.Limits.Barrier}
	return locator.Find(ctx, srv.cfg.Namespace.Inbox(user)).Status
}

// createInbox creates a user's INBOX at home, if the account names a usable one, or where the placement policy says.
func (srv *Server) createInbox(ctx context.Context, log *slog.Logger, user mbox.UserID, account auth.Account) {
	inbox, home := srv.cfg.Namespace.Inbox(user), mbox.Server(account.Home)
	if _, ok := srv.cfg.Namespace.View("", true, false).External(inbox); !ok {
		return
	}
	if locate.Unconfirmed(srv.cfg.Directory.View(), inbox) {
		log.Warn("INBOX not created yet: a backend that has not been reconciled may have it", "mailbox", inbox, "hint", "murderctl doctor")
		return
	}
	if names := srv.cfg.UserNames; names != nil {
		if err := names.ClearName(ctx, inbox, "", account.Subject); err != nil {
			log.Warn("INBOX not created yet: the name has had another user", "mailbox", inbox, "err", err)
			return
		}
	}
	for _, server := range srv.placesForInbox(log, inbox, home) {
		reached, err := srv.createInboxAt(ctx, server, user)
		if err != nil {
			log.Warn("creating a new user's INBOX failed", "mailbox", inbox, "backend", server, "err", err,
				"hint", "set autocreate_quota on the backend, or move.authname on the coordinators")
		} else {
			log.Info("created a new user's INBOX", "mailbox", inbox, "backend", server)
			created := []mbox.Stored{changeOf(inbox), {Mailbox: inbox, Change: mbox.ChangeUser}} // with subscriptions and a script
			if _, err := srv.cfg.Replication.Confirm(ctx, server, created); err != nil {
				log.Warn("a new user's INBOX is not confirmed on the replica", "mailbox", inbox, "err", err)
			}
		}
		if reached {
			return // whatever the outcome: there must not be two
		}
	}
}

func (srv *Server) placesForInbox(log *slog.Logger, inbox mbox.Name, home mbox.Server) []mbox.Server {
	switch {
	case home == "":
	case !srv.knows(home):
		log.Warn("the account names an unknown backend; using the placement policy", "backend", home)
	case !srv.cfg.Placement.Accepts(home) || srv.braked(home):
		log.Warn("the account names a backend that accepts no new users; using the placement policy", "backend", home)
	default:
		return []mbox.Server{home}
	}
	return srv.place.order(srv, inbox)
}

// createInboxAt first logs in as the user, so that the backend applies its autocreate_* options. Only if that creates
// nothing does an administrator create a bare INBOX. reached reports whether the backend may have created one.
//
// Cyrus: imapd.c, autocreate_inbox, sets the quota and creates the folders only if the INBOX is missing at a login. 3.6 does so
// after it has written the login's OK, hence the NOOP.
func (srv *Server) createInboxAt(ctx context.Context, server mbox.Server, user mbox.UserID) (reached bool, err error) {
	c, err := srv.connect(ctx, server, string(user), "")
	switch {
	case errors.Is(err, errAuthz), errors.Is(err, errMany): // the user will be told; the INBOX is needed for delivery
	case err != nil:
		return false, err
	default:
		wait, cancel := context.WithTimeout(context.WithoutCancel(ctx), srv.cfg.Limits.BackendReply)
		defer cancel()
		_, err = c.RunContext(wait, "NOOP")
		c.Logout()
		if err != nil && !errors.As(err, new(*imapclient.StatusError)) {
			return true, err
		}
		if status := srv.locateInbox(ctx, user); status == locate.Found || status == locate.Creating {
			return true, nil
		}
	}
	inbox := srv.cfg.Namespace.Inbox(user)
	return true, srv.asAdmin(ctx, server, func(ctx context.Context, admin *cyrusadmin.Client) error {
		err := admin.Create(ctx, inbox)
		if err != nil && srv.cfg.Delegate != nil && errors.Is(admin.CheckAdmin(ctx), cyrusadmin.ErrNotAdmin) {
			return srv.cfg.Delegate.CreateInbox(ctx, server, inbox)
		}
		return err
	})
}
