package pop3

import (
	"bytes"

	"murder/internal/mbox"
	"murder/proxy/login"
)

// After a DELE, the reply to QUIT waits for a synchronous replica. A long pipeline is not counted, so that reply is recognized
// as the backend's last line.
//
// Cyrus: pop3d expunges, replies, and closes the connection (pop3d.c, cmdloop).

// maxReply is the longest status line (RFC 1939 section 3).
const maxReply = 512

// holdReply returns what may go to the client now. It keeps the last line while that can be the reply to such a QUIT.
func (d *dialogue) holdReply(s *login.Session, b *login.Backend, p []byte) []byte {
	if d.held != nil {
		p, d.held = append(d.held, p...), nil
	}
	if len(p) == 0 || !d.expunging.Load() || !s.Config().Uploads.Synchronous(b.Server()) {
		return p
	}

	last := bytes.LastIndexByte(p[:len(p)-1], '\n') + 1
	if p[last] != '+' || len(p)-last > maxReply {
		return p
	}
	d.held = bytes.Clone(p[last:])
	return p[:last]
}

// releaseReply is called at the backend's end. Without a confirmation there is no reply: -ERR would claim that the messages remain.
func (d *dialogue) releaseReply(s *login.Session, b *login.Backend) {
	if d.held == nil {
		return
	}

	expunge := login.Upload{Server: b.Server(), Changes: []mbox.Stored{{Mailbox: d.mailbox, Change: mbox.ChangeMailbox}}}
	if err := s.Config().Uploads.Confirm(s.Ctx, expunge); err != nil {
		s.Log.Warn("session closed without a response to its command", "err", err)
		return
	}
	_, _ = s.Write(d.held) // the session ends in any case
}
