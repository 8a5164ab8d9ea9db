package imap

import "murder/internal/mbox"

// same reports whether two names are those of one backend. A connection keeps the name that it was opened with, also
// when the backend is renamed.
func (srv *Server) same(a, b mbox.Server) bool {
	if a == b {
		return true
	}
	view := srv.cfg.Directory.View()
	return mbox.CurrentName(view, a) == mbox.CurrentName(view, b)
}
