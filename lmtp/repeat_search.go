package lmtp

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"math"
	"net/mail"
	"slices"
	"strings"
	"time"

	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
	"murder/internal/recent"
)

const (
	// The first folders get patientLimit, because only a slow backend delays those. Later ones may just be too many.
	firstFolders, maxSearchedFolders = 20, 1000

	maxComparedHeader = 1 << 20
	maxFetched        = 512 // messages in one command
)

// search looks for a recipient's copy of the message, and returns the result for the metric. The backend must have accepted the
// recipient: without an inbox, the login could create an empty one (imapd.c, autocreate_inbox).
func (t *transfer) search(ctx context.Context, r *repeats, rc *recipient, limit int) string {
	reader, folders := t.cfg.Resolver.foldersOf(rc, mbox.UserID(t.tx.poster), t.msg.ids.recipient)
	began, dialer := time.Now(), imapclient.Dialer{Backends: t.cfg.IMAP}
	c, err := dialer.Connect(ctx, t.c.server, string(reader), "")
	for errors.Is(err, backend.ErrBreakerOpen) && ctx.Err() == nil && time.Since(began) < searchLimit { // LMTP works, so the backend has probably just restarted
		time.Sleep(recheckAfter)
		c, err = dialer.Connect(ctx, t.c.server, string(reader), "")
	}
	if err != nil {
		r.spend(failedLogins, time.Since(began), time.Now())
	} else {
		defer c.Logout()
	}

	found, searched := false, 0
	for ; searched < min(len(folders), limit) && err == nil && !found; searched++ {
		if searched >= firstFolders && time.Since(began) > searchLimit {
			return "failed"
		}
		found, err = t.msg.isIn(ctx, c, folders[searched])
	}
	switch {
	case found:
		return "found"
	case err == nil:
		return "absent"
	}

	t.log.Warn("cannot search for an earlier copy of the message", "mailbox", string(rc.route.Name), "backend", string(t.c.server), "err", err)
	if time.Since(began) >= searchLimit && searched <= firstFolders {
		return "late"
	}
	return "failed"
}

// foldersOf returns where a copy counts as the recipient's, and who can read it: "" for the frontend's own identity. only is the
// address for which the MTA has received the message, if there was just one.
//
// Sieve can choose any folder. But a copy that a plus address may have put into a folder counts only for that address, and one
// outside the user's folders may be another user's.
func (r *Resolver) foldersOf(rc *recipient, poster mbox.UserID, only string) (reader mbox.UserID, folders []mbox.Extern) {
	v, ns, route := r.cfg.Directory.View(), &r.cfg.Mapping.Namespace, &rc.route
	add := func(name mbox.Name, admin bool) {
		if folder, ok := ns.View(reader, admin, false).External(name); ok && !slices.Contains(folders, folder) {
			folders = append(folders, folder)
		}
	}
	addressed, _ := v.Get(route.Folder)
	if route.Shared {
		for id := range addressed.ACL.Entries {
			inbox, _ := v.Get(ns.Inbox(mbox.UserID(id))) // the login could replace a missing one
			if inbox.State == mbox.Active && !inbox.Missing && addressed.ACL.RightsOf(mbox.UserID(id), nil).Has(mbox.Read) {
				reader = mbox.UserID(id)
				break
			}
		}
		add(route.Name, false)
		add(route.Name, reader == "") // the frontend may be an administrator
		return reader, folders
	}

	reader = route.User
	reserved := func(e mbox.Entry) bool { // Cyrus: lmtpd.c, deliver_local
		return e.Name != route.Name && !strings.EqualFold(only, rc.address.Path) && e.ACL.RightsOf(cmp.Or(poster, "anonymous"), nil).Has(mbox.Post)
	}
	if reserved(addressed) {
		add(addressed.Name, false)
		return reader, folders
	}
	mbox.Subtree(v, route.Name, func(e mbox.Entry) bool {
		if e.Location.Server() == route.Server && ns.IsMail(e.Name) && !reserved(e) {
			add(e.Name, false)
		}
		return len(folders) < maxSearchedFolders
	})
	return reader, folders
}

// isIn changes no flag. SINCE spares Cyrus the cache records of older mail: the internal date is that of its own Received field
// (lmtpd.c, deliver_mailbox). Two days allow for time zones.
func (m *message) isIn(ctx context.Context, c *imapclient.Conn, folder mbox.Extern) (found bool, err error) {
	_, err = c.RunContext(ctx, "EXAMINE "+imapwire.Astring(string(folder)))
	if errors.As(err, new(*imapclient.StatusError)) {
		return false, nil
	}

	var lines []string
	if err == nil {
		since := time.Unix(m.ids.queued, 0).AddDate(0, 0, -2).Format("2-Jan-2006")
		lines, err = c.RunContext(ctx, "UID SEARCH SINCE "+since+" HEADER Message-ID "+imapwire.Astring(m.ids.message))
	}
	var uids []string
	for _, line := range lines {
		if rest, ok := strings.CutPrefix(line, "* SEARCH "); ok {
			uids = strings.Fields(rest)
		}
	}

	// Some senders use one Message-ID for all their mail, and each command waits for the folder's writers. So the batches grow.
	for size := 1; len(uids) > 0 && err == nil && !found; size = min(2*size, maxFetched) {
		older := max(0, len(uids)-size)
		batch := strings.Join(uids[older:], ",")
		uids = uids[:older]
		err = c.Stream(ctx, imapclient.NewCommand("UID FETCH "+batch+" BODY.PEEK[]"), func(r *imapclient.Response) error {
			_, stored, err := r.Next(maxField)
			found = found || stored != nil && isCopy(stored, m.content())
			return err
		})
	}
	return found, err
}

// isCopy reports whether a stored message has the body and all header fields of one in the spool, and so its queue ID.
//
// Cyrus adds fields, replaces Return-Path (lmtpengine.c, savemsg), and may replace 8-bit bytes (spool.c, parseheader). Exim
// can add a new Delivery-date in each attempt.
func isCopy(stored, spooled io.Reader) bool {
	theirs, ours := parse(stored), parse(spooled)
	if theirs == nil || ours == nil || len(theirs.Header["Received"]) > len(ours.Header["Received"])+2 { // Cyrus's and a frontend's
		return false
	}
	for name, want := range ours.Header {
		got := theirs.Header[name]
		equal := slices.EqualFunc(got[max(0, len(got)-len(want)):], want, func(a, b string) bool { return a == b || a == recent.Munge8Bit(b) })
		if !equal && name != "Return-Path" && name != "Delivery-Date" {
			return false
		}
	}

	got, want := sha256.New(), sha256.New()
	_, err := io.Copy(got, theirs.Body)
	for body := bufio.NewReaderSize(ours.Body, backendPiece); err == nil || errors.Is(err, bufio.ErrBufferFull); {
		var piece []byte
		piece, err = body.ReadSlice('\n')
		want.Write(bytes.TrimPrefix(piece, []byte{'.'}))
	}
	return errors.Is(err, io.EOF) && bytes.Equal(got.Sum(nil), want.Sum(nil))
}

// parse returns nil if the header is malformed or too long.
func parse(text io.Reader) *mail.Message {
	limited := &io.LimitedReader{R: text, N: maxComparedHeader}
	m, err := mail.ReadMessage(limited)
	if err != nil || limited.N == 0 {
		return nil
	}
	limited.N = math.MaxInt64
	return m
}
