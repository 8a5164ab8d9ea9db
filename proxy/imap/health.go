package imap

import (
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
