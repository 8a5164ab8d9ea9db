package http

import (
	"net/http"

	"murder/internal/locate"
	"murder/internal/mbox"
)

// forwarded is a request that is at a backend.
type forwarded struct {
	inbox   mbox.Name
	endless bool // a JMAP push channel
}

// occupy makes a request visible to Occupants. It returns false if the user has become held since the lookup.
func (s *Server) occupy(r *http.Request, to *route) bool {
	push := below(r.URL.Path, "/jmap/eventsource") || below(r.URL.Path, "/jmap") && r.Header.Get("Upgrade") != ""
	to.session.request.Store(&forwarded{to.inbox, push})
	if v := s.cfg.Directory.View(); locate.Held(v, to.inbox) || locate.OffLimits(v, to.server) {
		to.session.request.Store(nil)
		return false
	}
	return true
}

// Occupants implements locate.Occupants.
func (s *Server) Occupants(held func(mbox.Name) bool) (list []locate.Occupant) {
	for _, c := range s.gate.Inside() {
		r := c.request.Load()
		if r == nil || !held(r.inbox) {
			continue
		}
		o := locate.Occupant{Leave: func() {}, Cut: c.Cut, Gone: func() bool { return c.request.Load() != r }}
		if r.endless {
			o.Leave = c.Cut
		}
		list = append(list, o)
	}
	return list
}
