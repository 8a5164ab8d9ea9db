package socketmap

import (
	"time"

	"murder/internal/recent"
	"murder/lmtp"
)

// record keeps an answer that makes an MTA refuse or defer mail, for murderctl trace and user status.
//
// Postfix also looks up bare domains, and a routing map for every alias and sender. Those are absent in normal operation.
func (s *Server) record(table string, address lmtp.Address, route *lmtp.Route, a answer) {
	routing := isTransport(table) || table == "backend"
	if a.kind == found || a.kind == notFound && routing || address.Domain() == "" {
		return
	}

	d := recent.Delivery{At: time.Now(), Lookup: true, Unknown: route.Status == lmtp.Unknown, To: address.Path,
		Backend: string(route.Server), Code: 550}
	switch {
	case a.kind == temporary:
		d.Code, d.Text = 451, a.text
	case route.Status == lmtp.NoPost:
		d.Text = "no right to post to this mailbox"
	case route.Status == lmtp.Unknown:
		d.Text = "no such mailbox"
	default:
		d.Text = "no such folder"
	}
	s.cfg.Recent.AddRefusal(string(route.User), d)
}
