package auth

import (
	"context"
	"errors"
)

// CheckSender decides whether a user who has logged in at an MTA may still send. The error wraps ErrRejected if the account
// is locked, inactive or unknown (ErrUnknownUser), and is otherwise that of CheckSuspended. An outage of the user's source
// changes nothing, as in an open IMAP session.
func (m *Mechanisms) CheckSender(ctx context.Context, user string, c Conn) error {
	if err := m.CheckLock(Account{Name: m.counted(user)}); err != nil {
		return err
	}
	if _, err := m.lookup(ctx, user, c); errors.Is(err, ErrRejected) {
		return err
	}
	return nil
}
