package lmtp

import "murder/internal/backend"

// reportOutcome tells the backend's health what a reply says about its spool.
func (t *transfer) reportOutcome(rc *recipient, rep reply) {
	switch {
	case rep.is2xx():
		t.c.conn.Stored()
	case !t.spoolFailed && rep.isSpoolError():
		t.spoolFailed = true // one message counts once, however many recipients it has
		t.cfg.Backends.SpoolFailed(t.c.server, rc.route.User, rep.String())
	}
}

// isSpoolError tests the code too, because a Sieve script chooses the text of a 550 (RFC 5429).
func (r reply) isSpoolError() bool { return r.code == 451 && backend.IsSpoolError(r.String()) }
