package lmtp

func (ss *session) admins() []string {
	if ss.cfg.Admins == nil {
		return nil
	}
	return ss.cfg.Admins()
}

// loginRevoked reports whether the client depends on a login that no longer permits delivery.
func (ss *session) loginRevoked() bool {
	if ss.trusted || ss.authc == "" {
		return false
	}
	if ss.cfg.Auth.CheckSuspended() != nil {
		return true
	}
	if ss.rights == ss.cfg.Auth.RightsVersion() {
		return false
	}

	account := ss.cfg.Auth.CurrentRights(ss.srv.ctx, ss.authc, ss.authConn())
	return !account.Admin && !account.StandsIn(ss.admins())
}
