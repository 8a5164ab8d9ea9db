package lmtp

import (
	"sync/atomic"
	"testing"

	"murder/internal/auth"
)

func TestLockSparesOnlyTheMTA(t *testing.T) {
	for _, c := range []struct {
		name               string
		rights             auth.Rights
		wantMail, wantAuth string
	}{
		{"MTA", auth.Rights{}, "250", "235"},
		{"administrator", auth.Rights{Admins: onlyMTA()}, "421", "535"},
		{"proxy", auth.Rights{Proxies: onlyMTA()}, "421", "535"},
	} {
		t.Run(c.name, func(t *testing.T) {
			users, err := auth.NewUsers(auth.User{Account: auth.Account{Name: "mta"}, Password: "{PLAIN}secret"})
			if err != nil {
				t.Fatal(err)
			}
			var locked atomic.Bool
			h, _, _ := two(t, func(cfg *hostConfig) {
				cfg.listen.Trusted, cfg.Admins = false, onlyMTA
				cfg.Auth = auth.NewMechanisms(auth.Config{Source: users, Pause: -1, Rights: c.rights,
					Locked: func(string) bool { return locked.Load() }})
			})
			login := "AUTH PLAIN " + plain("mta", "secret")
			open := h.session(t)
			open.say(login, "235")

			locked.Store(true)
			open.say("MAIL FROM:<>", c.wantMail)
			h.session(t).say(login, c.wantAuth)
		})
	}
}
