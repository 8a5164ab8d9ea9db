package imap

import (
	"context"
	"strings"

	"murder/internal/mbox"
)

// UserNames keeps a user from inheriting what an earlier user of the same name had outside their own folders.
type UserNames interface {
	// ClearName precedes the creation of an inbox, or the rename of the mailbox from to it. subject is the Account.Subject of
	// the new user, if their own login creates the inbox.
	ClearName(ctx context.Context, inbox, from mbox.Name, subject string) error
	// FreeName follows the rename or deletion of an inbox.
	FreeName(ctx context.Context, inbox mbox.Name) error
}

// clearName does nothing for ordinary users, whom Cyrus does not let create an inbox.
func (s *session) clearName(name, from mbox.Name) error {
	if !s.admin || !name.IsInbox() || s.cfg.UserNames == nil {
		return nil
	}
	if err := s.cfg.UserNames.ClearName(s.ctx, name, from, ""); err != nil {
		return no("UNAVAILABLE", "This name has had another user: "+strings.Join(strings.Fields(err.Error()), " "))
	}
	return nil
}

// freeName follows a change that has succeeded, even if the client has gone. After a failure, the name is cleared at its next use.
func (s *session) freeName(name mbox.Name) {
	if !name.IsInbox() || s.cfg.UserNames == nil {
		return
	}
	if err := s.cfg.UserNames.FreeName(context.WithoutCancel(s.ctx), name); err != nil {
		s.log().Warn("a former user name may keep its rights", "mailbox", name, "err", err)
	}
}
