package failover

import (
	"time"

	"murder/cluster/pairs/failover/decide"
	"murder/fsm"
	"murder/internal/mbox"
)

// MailWait returns how long a backend must be down before its replica takes over and accepts mail, or 0 if it will not.
// With the mode require, mail is deferred after the failover too.
func (s *Service) MailWait(server mbox.Server) time.Duration {
	v := s.host.State()
	server = v.CurrentName(server)
	record, _ := v.Protection(server)
	partner := v.Pair(server).Partner
	if v.SyncMode(partner) != fsm.SyncPrefer || record.Status != fsm.ProtectionIn && !v.Fenced(server) {
		return 0
	}
	return max(decide.AutoWait(v, server, partner), decide.AutoWait(v, partner, server)) // the default follows the users
}
