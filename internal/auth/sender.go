package auth

import (
	"context"
	"errors"
)

// CheckSender decides whether a user who has logged in at an MTA may still send. The error wraps ErrRejected if the account
// is locked or inactive, and is otherwise that of CheckSuspended. An outage of the user's source changes nothing, as in an
// open IMAP session. Nor does an unknown name: the MTA has the mailbox name, and a source may find only login names.
func (m *Mechanisms) CheckSender(ctx context.Context, user string, c Conn) error {
	if err := m.CheckLock(Account{Name: m.counted(user)}); err != nil {
		return err
	}
	if _, err := m.lookup(ctx, user, c); errors.Is(err, ErrRejected) && !errors.Is(err, ErrUnknownUser) {
		return err
	}
	return nil
}
