package relay

import (
	"errors"
	"io"
	"time"

	"murder/internal/csync"
	"murder/internal/mbox"
)

// A backend that cannot be served is held instead of refused. Before Cyrus 3.6.3, each refused login leaks a TLS session
// (backend.c, backend_disconnect), and before 3.6 it doubles the pause until the next (sync_client.c, replica_connect).
//
// Its commands fail at once, because with sync_rightnow_channel a delivery waits for them. Only a rolling sync_client then
// sends NOOP (sync_client.c, do_daemon), which gets no response. When the connection closes, it exits and keeps its sync log,
// and Cyrus's master starts it again.

// retryAfter is how long a backend is held whose replica is unavailable.
const retryAfter = 2 * time.Second

// heldReply makes Cyrus give up without retrying whole users (sync_support.c, IMAP_BYE_LOGOUT).
const heldReply = "BYE "

// hold forwards nothing, and returns when the session is cut or the client leaves.
func (c *session) hold(client io.ReadWriter, reason error) {
	if !errors.Is(reason, errInactive) {
		defer time.AfterFunc(retryAfter, func() { c.cut(io.EOF) }).Stop()
	}

	var commands csync.Scanner
	buf := make([]byte, bufferSize)
	for {
		n, err := client.Read(buf)
		for _, command := range commands.Scan(buf[:n]) {
			_, err = io.WriteString(client, c.respondHeld(command, reason))
		}
		if err != nil {
			return
		}
	}
}

func (c *session) respondHeld(command csync.Line, reason error) string {
	switch command.Request().Kind {
	case "NOOP":
		c.parked.Store(true)
		return ""
	case "EXIT":
		return "OK Finished\r\n"
	case "RESTART":
		// An idle sync_client sends it every ten minutes. After a failed command, OK would replace that error, and Cyrus would
		// delete its sync log (sync_support.c, split_user_mailboxes).
		if !c.worked.Load() {
			return "OK Restarting\r\n" // Cyrus requires a text
		}
	case "APPLY CAPABILITIES": // part of every login
	default:
		c.worked.Store(true)
	}
	return heldResponse(reason)
}

func heldResponse(reason error) string { return heldReply + csync.Text(reason.Error()) + "\r\n" }

// standby reports whether the session is a rolling sync_client that waits for its server to become active.
func (c *session) standby() bool { return c.replica == "" && (c.parked.Load() || !c.worked.Load()) }

// awaitsReplica reports whether a backend's sync_client is being held for an unavailable replica. Other logins are then
// refused: a process with sync_rightnow_channel retries a failed login, but keeps a closed connection (sync_checkpoint).
func (s *Service) awaitsReplica(backend mbox.Server) bool {
	for _, c := range s.open() {
		if c.backend == backend && c.replica != "" && c.parked.Load() {
			return true
		}
	}
	return false
}
