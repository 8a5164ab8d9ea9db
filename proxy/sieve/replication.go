package sieve

import (
	"murder/internal/mbox"
	"murder/proxy/login"
)

// admit returns what becomes of an upload: it is deferred if its backend requires a replica and has none.
func (r *relay) admit() kind {
	if err := r.s.Config().Uploads.Admit(r.b.Server()); err != nil {
		r.s.Log.Info("script change refused until it can be replicated", "err", err)
		return deferred
	}
	return upload
}

// awaitReplica returns nil when the client may get the OK for a change. Otherwise it ends the session, because NO would claim
// that nothing was stored. The caller holds r.mu.
//
// Cyrus: timsieved logs the change before its OK. From 3.6 on, lock_and_execute in imap/sieve_db.c does so by unlocking
// the user's #sieve. Earlier, timsieved/actions.c calls sync_log_sieve.
func (r *relay) awaitReplica(k kind) error {
	cfg := r.s.Config()
	inbox := cfg.Namespace.Inbox(mbox.UserID(r.user))
	up := login.Upload{Server: r.b.Server(), Changes: []mbox.Stored{{Mailbox: inbox, Change: mbox.ChangeUser}},
		Protocol: "sieve", User: r.user, Target: "Sieve scripts"}
	if k == upload {
		up.Trees = cfg.Namespace.NonMailRoots(inbox)
	}

	defer r.b.PostponeDrain()() // a switchover would fail the confirmation
	err := cfg.Uploads.Confirm(r.s.Ctx, up)
	if err != nil {
		r.s.Log.Warn("session closed without a response to its command", "err", err)
		r.over = true
		// down reports a failed write when it flushes.
		_, _ = r.out.WriteString("BYE (TRYLATER) \"The last command was not confirmed on the replica; reconnect and repeat it\"\r\n")
	}
	return err
}
