package backends

import (
	"fmt"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

// SetTooOld records whether this frontend has found Cyrus before 3.2 on a backend.
func (r *Registry) SetTooOld(server mbox.Server, old bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if old {
		r.tooOld[server] = true
	} else {
		delete(r.tooOld, server)
	}
}

func (r *Registry) isTooOld(server mbox.Server) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tooOld[server]
}

// protectFolderNames drops the namespace options of a backend that is known to be old, and returns a note. The release of a
// new backend is unknown, because no frontend can log in there yet.
func protectFolderNames(s *cyrusconf.Server, views []description) (note string) {
	if !slices.ContainsFunc(views, func(d description) bool { return d.Frontend && d.TooOld }) {
		return "These lines are for Cyrus 3.2 or later. On a server with mail, changing altnamespace or unixhierarchysep " +
			"renames all folders; before 3.0 both are off by default."
	}

	s.Namespace = nil
	return fmt.Sprintf("Use only the mupdate_ lines, because Cyrus on %s is %v", s.Name, cyrusadmin.ErrTooOld)
}
