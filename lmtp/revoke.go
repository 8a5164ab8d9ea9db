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
	if ss.login.Credential.Revoked() {
		return true
	}
	if ss.rights == ss.cfg.Auth.RightsVersion() {
		return ss.cfg.Auth.CheckDeliveryLock(ss.login) != nil
	}

	account := ss.cfg.Auth.CurrentRights(ss.srv.ctx, ss.authc, ss.authConn())
	mayDeliver := account.Admin || account.StandsIn(ss.admins())
	return !mayDeliver || ss.cfg.Auth.CheckDeliveryLock(account) != nil
}
