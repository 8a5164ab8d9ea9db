package backendcheck

import (
	"context"
	"slices"
	"strings"
	"time"

	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// openLimit ends the wait for a mailbox. It may only be locked, which a test of the spool then shows.
const openLimit = 2 * time.Second

// probeName returns a mailbox's name for probeUser, who is in no domain (Cyrus: global.c, canonify_userid).
//
// Cyrus: mboxname.c, mbname_intname, joins the levels of a shared mailbox's name with dots, and keeps a "!". So each internal
// name can be written as a shared one, whatever its domain. The ACL applies as usual.
func probeName(ns mbox.Namespace, name mbox.Name) string {
	viewer := ns.View(probeUser, false, false)
	if ext, ok := viewer.External(name); ok {
		return string(ext)
	}

	levels := strings.Split(string(name), ".")
	if _, shared := viewer.Prefixes(); shared != "" {
		levels = slices.Insert(levels, 0, shared)
	}
	text := strings.Join(levels, string(ns.Separator()))
	if ns.Dot {
		return text
	}
	return strings.ReplaceAll(text, "^", ".")
}

// openSample reports the partitions on which no sampled mailbox opens to SpoolFailed. It needs no rights, and may close
// the connection.
func (t Target) openSample(ctx context.Context, c *imapclient.Conn) {
	ctx, cancel := context.WithTimeout(ctx, openLimit)
	defer cancel()

	for _, names := range t.Sample {
		for name, reply := range openAny(ctx, c, t.Namespace, names) {
			owner, _ := t.Namespace.Owner(name)
			t.SpoolFailed(owner, reply)
		}
	}
	if deadline, _ := ctx.Deadline(); !time.Now().Before(deadline) && len(t.Sample) > 0 {
		t.SpoolFailed("", "")
	}
}

// openAny returns the replies if each of the mailboxes has a storage error.
func openAny(ctx context.Context, c *imapclient.Conn, ns mbox.Namespace, names []mbox.Name) map[mbox.Name]string {
	replies := make(map[mbox.Name]string)
	for _, name := range names {
		reply, _ := openForReading(ctx, c, probeName(ns, name)) // the probes report a connection that fails
		if !backend.IsSpoolError(reply) {
			return nil
		}
		replies[name] = reply
	}
	return replies
}

// openForReading returns the reply to an APPEND without a message, which cannot succeed. EXAMINE would read the whole index,
// and create a seen database.
//
// Cyrus: append.c, append_check, opens the mailbox for reading, before the rights are tested and the arguments parsed.
func openForReading(ctx context.Context, c *imapclient.Conn, mailbox string) (reply string, err error) {
	_, err = c.RunContext(ctx, "APPEND "+imapwire.Astring(mailbox)+" NIL")
	return refusalIn(err)
}
