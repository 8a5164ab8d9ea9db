package lmtp

import (
	"time"

	"murder/internal/backend"
)

// lateAfter is how long Cyrus may take before the recipients' inboxes are suspected.
const lateAfter = 5 * time.Second

// reportOutcome tells the backend's health what a reply says about its spool.
func (t *transfer) reportOutcome(rc *recipient, rep reply) {
	t.cfg.suspectAfter(rc, rep)
	switch {
	case rep.is2xx():
		t.c.conn.Stored()
		t.srv.pools.of(t.c.server).outage.began.Store(0)
	case !t.spoolFailed && rep.isSpoolError():
		t.spoolFailed = true // one message counts once, however many recipients it has
		t.cfg.Backends.SpoolFailed(t.c.server, rc.route.User, rep.String())
	}
}

// isSpoolError tests the code too, because a Sieve script chooses the text of a 550 (RFC 5429).
func (r reply) isSpoolError() bool { return r.code == 451 && backend.IsSpoolError(r.String()) }

func (c *Config) suspectAfter(rc *recipient, rep reply) {
	if rep.code == 451 {
		c.Suspect(rc.route.User, rc.route.Server)
	}
}

// suspectWhenLate returns a timer, which the caller stops when Cyrus has replied for all recipients.
func (c *Config) suspectWhenLate(rcpts ...*recipient) *time.Timer {
	routes := make([]Route, len(rcpts)) // a delivery changes them
	for i, rc := range rcpts {
		routes[i] = rc.route
	}

	return time.AfterFunc(lateAfter, func() {
		for _, route := range routes {
			c.Suspect(route.User, route.Server)
		}
	})
}
