package checkup

import (
	"time"

	"murder/cluster/admin"
	"murder/internal/backend"
	"murder/internal/backendcheck"
)

// refusalFindings reports the backends that have recently refused this frontend's users: because they share its address, or
// because their inbox is elsewhere.
func (s *Service) refusalFindings() (list []admin.Finding) {
	f := s.cfg.Frontend()
	if f == nil {
		return nil
	}
	for _, server := range f.Backends.All() {
		if time.Since(f.Backends.LimitedAt(server)) < 5*time.Minute {
			r := backendcheck.LoginLimit(backend.PerHostLimit)
			r.Detail = backend.PerHostLimit + " has refused users in the last 5 minutes, because they share a frontend's address"
			list = append(list, finding(server, r))
		}
		if r, recent := autocreateCrash(f, server); recent {
			list = append(list, finding(server, r))
		}
	}
	return list
}
