package auth

import (
	"context"
	"errors"
	"strings"
	"testing"
)

// senders has an account in each state, and is down for one name.
type senders struct{ Source }

func (senders) Lookup(_ context.Context, user string, _ Conn) (Account, error) {
	switch user {
	case "unknown":
		return Account{}, ErrUnknownUser
	case "disabled":
		return Account{Name: user, State: Disabled}, nil
	case "outage", "locked":
		return Account{}, ErrUnavailable
	}
	return Account{Name: user, AllowNets: []string{"192.0.2.0/24"}}, nil
}

func TestCheckSender(t *testing.T) {
	m := NewMechanisms(Config{
		Source: senders{}, Locked: func(user string) bool { return user == "locked" },
		Canonical: func(name string) (string, error) { return strings.ToLower(name), nil },
	})
	for user, want := range map[string]error{"jane": nil, "outage": nil, "Locked": ErrRejected, "disabled": ErrRejected, "unknown": nil} {
		if err := m.CheckSender(t.Context(), user, Conn{Protocol: "smtp"}); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", user, err, want)
		}
	}
}
