package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// CheckLock returns an error that wraps ErrRejected if an administrator has locked the account, or the one that acts
// for it. Every login checks this. A session that resumes without a new login must do so itself.
// It also returns the error of CheckSuspended.
func (m *Mechanisms) CheckLock(a Account) error {
	for _, user := range []string{a.Name, a.By} {
		if user != "" && m.cfg.Locked != nil && m.cfg.Locked(user) {
			return &StateError{State: Locked, Detail: "by murderctl user lock", Name: user}
		}
	}
	return m.CheckSuspended()
}

// CheckSuspended returns an error that wraps ErrUnavailable while the node accepts no logins.
func (m *Mechanisms) CheckSuspended() error {
	if m.cfg.Suspended == nil {
		return nil
	}
	if err := m.cfg.Suspended(); err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return nil
}

// CheckDeliveryLock is CheckLock for LMTP. It exempts an account that is neither an administrator nor a proxy: if that
// may deliver at all, it is an MTA's, and its lock would stop everyone's mail.
func (m *Mechanisms) CheckDeliveryLock(a Account) error {
	if a.Admin || a.Proxy || a.By != "" {
		return m.CheckLock(Account{Name: cmp.Or(a.By, a.Name)})
	}
	return m.CheckSuspended()
}

// checkLockOn is CheckLock for a login on c.
func (m *Mechanisms) checkLockOn(c Conn, a Account) error {
	if c.Protocol == "lmtp" {
		return m.CheckDeliveryLock(a)
	}
	return m.CheckLock(a)
}

// AccountName returns the canonical name of the account that a login name leads to, whatever the account's state.
// known is false if no source has such an account, or can say so without a password.
func (m *Mechanisms) AccountName(ctx context.Context, typed string, c Conn) (name string, known bool, err error) {
	if name, err = m.canonical(typed); err != nil {
		return "", false, err
	}
	account, err := m.lookup(ctx, typed, c)
	var inactive *StateError
	switch {
	case err == nil:
		return account.Name, account.Source != "", nil
	case errors.As(err, &inactive) && inactive.Name != "":
		return m.counted(inactive.Name), true, nil
	}
	return name, false, nil // also if the source is down: a user with a mailbox can be locked during an outage
}
