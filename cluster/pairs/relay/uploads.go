package relay

import (
	"bytes"

	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/mbox"
)

// lmtpd has its session ID in its replies, and in a header of the stored message (lmtpengine.c, savemsg; 3.4 to 3.12). A frontend
// begins a new session for each message. sync_client uploads or links that for each user, and ends the user's batch with RESTART
// (sync_support.c, split_user_mailboxes).
//
// So the relay can tell which deliveries have reached the replica, without a query. One that it misses only costs the
// comparison in verify.go.

const (
	sessionHeader = "\r\nX-Cyrus-Session-Id: "
	// maxSession is above the length of Cyrus's IDs with a long syslog_prefix.
	maxSession = 200
	// maxUploads is how many uploads a generation of the uploadLog holds, and a batch.
	maxUploads = 4096
)

// upload is one delivery to a user or a shared mailbox.
type upload struct {
	root    mbox.Name
	session string
}

// uploadLog has the latest deliveries that a replica has accepted.
type uploadLog struct{ recent[upload, struct{}] }

func (l *uploadLog) add(u upload) { l.put(u, struct{}{}, maxUploads) }

func (l *uploadLog) has(mail mbox.Stored) bool {
	_, ok := l.get(upload{fsm.MoveRoot(mail.Mailbox), mail.Session})
	return ok
}

// pendingUploads are those of a session since its last RESTART.
type pendingUploads struct {
	list     []upload
	refusals int // the dialogue's at that RESTART
}

// scan takes bytes of the command r.
func (p *pendingUploads) scan(data []byte, r csync.Request) {
	for r.Kind == "APPLY MESSAGE" && len(data) > 0 {
		var session string
		session, data = cutSession(data)
		p.add(r, session)
	}
}

func (p *pendingUploads) add(r csync.Request, session string) {
	if session != "" && len(p.list) < maxUploads {
		p.list = append(p.list, upload{fsm.MoveRoot(mbox.Name(r.Mailbox)), session})
	}
}

// cutSession returns the first session ID in some bytes of mail, or "", and where to look for the next.
func cutSession(data []byte) (session string, rest []byte) {
	_, rest, _ = bytes.Cut(data, []byte(sessionHeader))
	id, _, complete := bytes.Cut(rest[:min(len(rest), maxSession)], []byte("\r\n"))
	if !complete {
		return "", rest
	}
	return string(id), rest
}

// endBatch returns the uploads of a batch, or none if the replica has refused any of its commands.
func (p *pendingUploads) endBatch(refusals int) []upload {
	ended := *p
	*p = pendingUploads{refusals: refusals}
	if refusals != ended.refusals {
		return nil
	}
	return ended.list
}

// verifies reports whether the backend's barriers are verified.
func (s *Service) verifies(backend mbox.Server) bool {
	_, recorded := s.host.State().Protection(backend)
	return recorded
}

// followUploads takes bytes that the dialogue has just seen.
func (c *session) followUploads(data []byte) {
	if !c.verifies(c.backend) {
		c.uploads.list = nil
		return
	}

	request, refusals := c.dialogue.current()
	if request.Kind == "APPLY MAILBOX" {
		for _, session := range c.transfer.sessionsIn(data) {
			c.uploads.add(request, session)
		}
	}
	// The feeder confirms a batch before its RESTART arrives, and only if the replica has accepted it.
	if request.Kind != "RESTART" && (request.Kind != "APPLY MAILBOX" || !c.isLane()) {
		c.uploads.scan(data, request)
		return
	}

	b := c.barriersOf(c.backend)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, u := range c.uploads.endBatch(refusals) {
		b.uploaded.add(u)
	}
}

// suspectRefused has the next barrier check that Cyrus has retried a refused command. For a lane, the feeder checks that.
func (c *session) suspectRefused(r csync.Request) {
	if r.Mailbox == "" || r.User == MarkerUser || c.isLane() || !c.verifies(c.backend) {
		return
	}

	b := c.barriersOf(c.backend)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.suspected.addRefused(mbox.Name(r.Mailbox))
}
