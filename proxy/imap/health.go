package imap

import (
	"time"

	"murder/internal/backend"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// recordResponse counts a backend's tagged response, and has its spool tested after a storage error. It names no user,
// because a client can cause such an error at will.
func (srv *Server) recordResponse(server mbox.Server, tagged []byte) {
	status, _, text := imapwire.ParseStatus(tagged)
	srv.metrics.atBackend(server, status)
	if status == imapwire.No && backend.IsSpoolError(text) {
		srv.cfg.Backends.SpoolFailed(server, "", "NO "+text)
	}
}

// lateSelect is how long a mailbox may take to open before its backend's spool is tested.
const lateSelect = 3 * time.Second

// suspectWhenLate finds hung storage while no mail arrives. Stop the timer when the backend has responded.
func (srv *Server) suspectWhenLate(server mbox.Server) *time.Timer {
	return time.AfterFunc(lateSelect, func() { srv.cfg.Backends.SpoolFailed(server, "", "") })
}
