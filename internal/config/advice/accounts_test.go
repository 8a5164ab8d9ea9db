package advice

import (
	"os/user"
	"testing"

	"murder/internal/config"
)

func TestProxyOnThisHostIsNoted(t *testing.T) {
	for _, k := range []struct {
		proxy           string
		accounts        []string
		haproxy, wanted bool
	}{
		{"127.0.0.1", nil, false, true}, {"::1", nil, false, true}, {"0.0.0.0/0", nil, false, true},
		{"203.0.113.9", nil, false, false}, {"127.0.0.1", []string{"nginx"}, false, false}, {"127.0.0.1", nil, true, false},
	} {
		c := config.Default(config.Frontend)
		c.IMAP.Proxies, c.Node.TrustedAccounts = []string{k.proxy}, k.accounts
		lookup := func(name string) (*user.User, error) {
			if k.haproxy && name == "haproxy" {
				return &user.User{}, nil
			}
			return nil, user.UnknownUserError(name)
		}
		if notes := proxyNotes(c, lookup); (len(notes) > 0) != k.wanted {
			t.Errorf("%+v: %v", k, notes)
		}
	}
}
