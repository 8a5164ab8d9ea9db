package auth

import (
	"context"
	"errors"
	"slices"
	"testing"
)

// listedAccounts is a directory that is down while it is nil.
type listedAccounts map[string]Account

func (listedAccounts) Verify(context.Context, string, string, Conn) (Account, error) {
	return Account{}, ErrRejected
}

func (l listedAccounts) Lookup(_ context.Context, user string, _ Conn) (Account, error) {
	a, ok := l[user]
	switch {
	case l == nil:
		return a, ErrUnavailable
	case !ok:
		return a, ErrUnknownUser
	}
	return a, nil
}

func TestAccountsFindsRightsThatALoginWouldNot(t *testing.T) {
	first := listedAccounts{"jane": {Name: "jane"}, "twice": {Name: "twice"}, "alias": {Name: "root"},
		"disabled": {Name: "disabled", State: Disabled, Groups: []string{"wheel"}}}
	second := listedAccounts{"twice": {Name: "twice", Admin: true}}
	m := NewMechanisms(Config{Source: Chain(first, second), Rights: Rights{Admins: []string{"root", "group:wheel"}}})

	for user, want := range map[string]bool{"jane": false, "unknown": false, "root": true, "alias": true, "disabled": true, "twice": true} {
		accounts, err := m.Accounts(t.Context(), user, Conn{})
		if got := slices.ContainsFunc(accounts, func(a Account) bool { return a.Admin }); got != want || err != nil {
			t.Errorf("%s: administrator %v, %v", user, got, err)
		}
	}

	m = NewMechanisms(Config{Source: Chain(first, listedAccounts(nil))})
	if _, err := m.Accounts(t.Context(), "jane", Conn{}); !errors.Is(err, ErrUnavailable) {
		t.Errorf("while a source is down: %v", err)
	}
}
