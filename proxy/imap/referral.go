package imap

import (
	"fmt"
	"net"
	"strings"

	"murder/internal/mbox"
)

// Referrals send clients that ask for it to the backends themselves (RFC 2193), where these have a public name.
type Referrals struct {
	// At tells on which listeners; nil: on none.
	At func(listener net.Addr) bool
	// Status refers for STATUS, too, which costs clients a login at each backend. Cyrus: proxyd_allow_status_referral.
	Status bool
}

// referred says who is told the address of the backend instead of an answer.
type referred uint8

const (
	nobody referred = iota
	everybody
	administrators
	whereSet // by Referrals.Status
)

func (r referred) String() string {
	return [...]string{"", "yes", "administrators", "with imap.referrals_status"}[r]
}

// referrals are what a session may be told, and wants to be.
type referrals struct{ offered, wanted bool }

// wantReferrals notes that the client follows referrals: it has asked for mailboxes on other servers.
func (s *session) wantReferrals() { s.refer.wanted = s.refer.offered }

// elsewhere ends the command that is being executed with the address of the mailbox, if the client wants to go there
// and can; else it returns nil.
func (s *session) elsewhere(server mbox.Server, ext string) error {
	if !s.refer.wanted || s.cfg.Replication.Synchronous(server) { // only a frontend waits for the replica
		return nil
	}
	v := verbs[s.command]
	public := s.cfg.Backends.Settings(server).Public
	switch {
	case public == "", v.refers == nobody, v.refers == administrators && !s.admin, v.refers == whereSet && !s.cfg.Referrals.Status:
		return nil
	}
	if s.command == "SELECT" || s.command == "EXAMINE" {
		s.auditNamed(ext)
	}
	s.unsynced = s.unsynced || v.barrier // what the client changes there, it finds here
	// Cyrus: imapd_refer.
	return no("REFERRAL imap://;AUTH=*@"+public+"/"+urlMailbox(ext, s.utf8()), "Remote mailbox")
}

// urlMailbox writes a mailbox's name for a URL (RFC 5092 section 3): in UTF-8, with what Cyrus escapes.
func urlMailbox(ext string, utf8 bool) string {
	if text, err := mbox.DecodeUTF7(ext); err == nil && !utf8 {
		ext = text
	}
	var b strings.Builder
	for _, c := range []byte(ext) {
		if c <= ' ' || c >= 0x7f || strings.IndexByte("\"#%&+:;<=>?@[\\]^`{|}", c) >= 0 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// remoteList executes RLIST (RFC 2193 section 4.1).
func (s *session) remoteList(c *command) error {
	s.wantReferrals()
	return s.list(c)
}

// remoteSubscribed executes RLSUB (RFC 2193 section 4.2).
func (s *session) remoteSubscribed(c *command) error {
	s.wantReferrals()
	return s.lsub(c)
}
