package checkup

import (
	"time"

	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

// autocreateCrash reports what users' logins have shown. No test can provoke it without acting as a real user.
func autocreateCrash(f *Frontend, server mbox.Server) (r backendcheck.Result, recent bool) {
	r = backendcheck.Result{Check: "autocreate", Status: backendcheck.Problem,
		Detail: "users of other backends could not open its mailboxes, because imapd exits when it cannot autocreate their inbox",
		Fixes: []backendcheck.Fix{{File: backendcheck.ImapdConf, Lines: []string{"autocreate_quota: -1"},
			Note: "then restart Cyrus; if you use autocreate, first read docs/reference/backends.md#autocreate"}}}
	return r, time.Since(f.Backends.AutocreateCrashedAt(server)) < keepFor
}
