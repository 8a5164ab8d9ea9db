package pop3

import (
	"time"

	"murder/internal/mbox"
)

// quitGrace is how long a session that has sent QUIT may take to read its responses, while it blocks others.
const quitGrace = 2 * time.Second

// CloseBlocking closes the sessions in some mailboxes, and returns their number. Without QUIT, a session deletes nothing.
//
// Cyrus: pop3d holds its mailbox's name lock for the whole session, idle or not (pop3d.c, openinbox). Before 3.8, the cleanup after
// an expunge waits for that while it holds the user's lock (mailbox.c, _delayed_cleanup).
func (s *Server) CloseBlocking(locked func(mbox.Name) bool) (closed int) {
	for _, o := range s.Occupants(locked) {
		if o.Gone() {
			continue
		}

		o.Leave()
		closed++
		time.AfterFunc(quitGrace, func() {
			if !o.Gone() {
				o.Cut()
			}
		})
	}
	return closed
}
