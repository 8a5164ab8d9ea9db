package http

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"

	"murder/internal/mbox"
	"murder/proxy/login"
)

// A change on a synchronous pair is acknowledged only when the replica has it.
//
// Cyrus logs each stored resource before it reports it (append_commit in imap/append.c; 3.2 to 3.12). But a bulk import sends its
// status first (dav_post_import in imap/http_dav.c), so the barrier must follow the end of the response.

// maxHeld is how much of a response waits in memory. Of a longer one only the last byte waits.
const maxHeld = 1 << 20

// admitUpload notes what a request may change, and fails if it stores content while that is not allowed.
func (s *Server) admitUpload(r *http.Request, to *route) (err error) {
	// Also without synchronous replication, which may be turned on during the request.
	to.effect = effectOf(r)
	if isJMAPCall(r.URL.Path) {
		to.targets = []string{anyFolder}
	}
	var body []byte
	if isJMAPCall(r.URL.Path) && to.upload != nil {
		if body, r.Body, err = readAhead(r.Body, maxInspected); err != nil {
			return err
		}
		to.accounts = jmapAccounts(body)
	}
	if to.effect != stores || !s.cfg.Uploads.Synchronous(to.server) {
		return nil
	}

	if isJMAPCall(r.URL.Path) {
		if to.effect, to.own, to.targets = jmapEffect(body, to.user); to.effect != stores {
			return nil
		}
	}
	return s.cfg.Uploads.Admit(to.server)
}

// awaitReplica returns nil when the client may receive the beginning of a response.
func (s *Server) awaitReplica(res *http.Response, to *route) (err error) {
	ctx, path := res.Request.Context(), res.Request.URL.Path
	upload := login.Upload{Server: to.server, Protocol: "http", User: to.user, Target: path}
	if conn, ok := res.Body.(io.ReadWriteCloser); ok && res.StatusCode == http.StatusSwitchingProtocols {
		upload.Traced = new(bool)
		res.Body = webSocket{conn, ctx, s.cfg.Uploads, upload}
		return nil
	}
	if to.effect == reads || res.StatusCode/100 != 2 || !s.cfg.Uploads.Synchronous(to.server) {
		return nil
	}

	// A request can change a shared collection, and scheduling changes the attendees' calendars (RFC 6638 section 3.2).
	switch {
	case to.own:
		upload.Changes = []mbox.Stored{{Mailbox: to.inbox, Change: mbox.ChangeMailbox}}
	case isJMAPCall(path):
		upload.Changes = []mbox.Stored{mbox.Anywhere}
	default:
		upload.Changes = []mbox.Stored{{Mailbox: to.inbox, Change: mbox.ChangeCollections}}
	}
	if to.effect == stores {
		upload.Trees = s.cfg.Namespace.NonMailRoots(to.inbox)
		for _, id := range to.targets {
			upload.Folders = append(upload.Folders, mbox.Stored{Mailbox: to.inbox, Subtree: true, ID: id})
		}
	}
	confirm := sync.OnceValue(func() error { return s.cfg.Uploads.Confirm(ctx, upload) })

	defer to.conn.postponeDrain()() // a switchover would fail the confirmation
	_, res.Body, err = readAhead(confirmedBody{res.Body, bufio.NewReader(res.Body), confirm}, maxHeld)
	return err
}

// readAhead returns the beginning of a body, and a replacement that yields all of it.
func readAhead(body io.ReadCloser, limit int64) ([]byte, io.ReadCloser, error) {
	type readCloser struct {
		io.Reader
		io.Closer
	}
	head, err := io.ReadAll(io.LimitReader(body, limit))
	return head, readCloser{io.MultiReader(bytes.NewReader(head), body), body}, err
}

// confirmedBody yields its last byte and its end only after confirm has succeeded.
type confirmedBody struct {
	io.Closer
	in      *bufio.Reader
	confirm func() error
}

func (b confirmedBody) Read(p []byte) (int, error) {
	_, err := b.in.Peek(2)
	if err == nil {
		p = p[:min(len(p), b.in.Buffered()-1)]
	} else if errors.Is(err, io.EOF) {
		err = b.confirm()
	}

	if err != nil {
		return 0, err
	}
	return b.in.Read(p)
}

// webSocket is the backend's side of JMAP over WebSocket (RFC 8887). Frames are not parsed, so each may be an upload.
type webSocket struct {
	io.ReadWriteCloser
	ctx     context.Context
	uploads login.Uploads
	upload  login.Upload
}

func (w webSocket) Write(p []byte) (int, error) {
	if err := w.uploads.Admit(w.upload.Server); err != nil {
		return 0, err
	}
	return w.ReadWriteCloser.Write(p)
}

func (w webSocket) Read(p []byte) (int, error) {
	n, err := w.ReadWriteCloser.Read(p)
	if n > 0 {
		if err := w.uploads.Confirm(w.ctx, w.upload); err != nil {
			return 0, err
		}
	}
	return n, err
}
