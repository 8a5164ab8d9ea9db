package lmtp

import (
	"slices"
	"time"
)

// Connections to a replicated backend take turns, so that sync_rightnow_channel recovers from any interruption.
//
// Cyrus: each lmtpd has its own connection to the replica, and keeps it after an error. It drops it only after 30 seconds
// without a delivery (imap/sync_support.c, sync_checkpoint). That timer belongs to the client's stream, and master reuses the process
// (imap/lmtpd.c, service_main). Closing our connection early would therefore leave the process broken for all later clients.
// Instead it stays in the pool, unused, until Limits.BackendIdle closes it.

const minTurn = 10 * time.Second

// loginsPerTurn lengthens the turns at a backend that greets slowly, so that logins take a small part of the time.
const loginsPerTurn = 10

func (c *client) startTurn() { c.turnEnds = time.Now().Add(c.turn) }

// resting reports whether the connection's turn is over.
func (c *client) resting() bool { return c.turn > 0 && time.Now().After(c.turnEnds) }

// nextIdle returns the index of the idle connection to take, or -1. A full pool gives up the one that has rested longest, and the
// caller replaces it. The caller holds p.mu.
func (p *pool) nextIdle() int {
	for i, c := range slices.Backward(p.idle) {
		if !c.resting() {
			return i
		}
	}
	if len(p.idle) > 0 && p.open >= p.cfg.Limits.BackendConns {
		return 0
	}
	return -1
}
