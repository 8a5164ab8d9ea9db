package auth

import "context"

// Gate is a protocol's own rule about who may use it. A refusal wraps ErrNotAuthorized; it is logged, delayed and rate
// limited like a wrong password.
type Gate interface {
	Admit(Account) error
}

// Recheck applies the rules of a login, except for the credentials, to a user who has logged in earlier. It is for
// sessions that must not outlast the account or its rights. The error wraps ErrUnavailable if no source can tell.
func (m *Mechanisms) Recheck(ctx context.Context, user string, c Conn) (Account, error) {
	if err := m.checkLockOn(c, Account{Name: user}); err != nil { // also while the source is down
		return Account{}, err
	}
	account, err := m.lookup(ctx, user, c)
	if err != nil {
		return Account{}, err
	}
	r, err := m.authorize(ctx, account, "", c)
	return r.Account, err
}
