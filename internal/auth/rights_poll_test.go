package auth

import (
	"context"
	"testing"
)

// oneAccount is a remote source with a single account.
type oneAccount struct {
	groups []string
	err    error
}

func (s *oneAccount) Lookup(_ context.Context, user string, _ Conn) (Account, error) {
	return Account{Name: user, Source: "sql", Server: "db", Groups: s.groups}, s.err
}

func (s *oneAccount) Verify(ctx context.Context, user, _ string, c Conn) (Account, error) {
	return s.Lookup(ctx, user, c)
}

func TestPollRights(t *testing.T) {
	for name, c := range map[string]struct {
		later oneAccount
		want  uint64
	}{
		"another group":  {oneAccount{groups: []string{"web", "staff"}}, 0},
		"outage":         {oneAccount{err: ErrUnavailable}, 0},
		"left the group": {oneAccount{}, 1},
		"deleted":        {oneAccount{err: ErrUnknownUser}, 1},
	} {
		source := &oneAccount{groups: []string{"web"}}
		m := NewMechanisms(Config{Source: source, AllowPlaintext: true, Rights: Rights{Proxies: []string{"group:web"}}})
		if _, err := m.Password(t.Context(), "webmail", "secret", Conn{Protocol: "imap"}); err != nil {
			t.Fatal(err)
		}

		*source = c.later
		var forgotten uint64
		for range 2 {
			m.PollRights(t.Context(), func(string) { forgotten++ })
		}
		if forgotten != c.want || m.RightsVersion() != c.want {
			t.Errorf("%s: the cache was cleared %d times, and the rights changed %d times", name, forgotten, m.RightsVersion())
		}
	}
}
