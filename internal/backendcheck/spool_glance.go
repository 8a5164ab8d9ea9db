package backendcheck

import (
	"context"
	"time"

	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// openLimit ends the wait for a mailbox that is locked, which is no fault.
const openLimit = 2 * time.Second

// sampleUser returns probeUser in the domain of a sampled mailbox, because a user cannot name those of other domains.
//
// Cyrus: mboxname.c, mboxname_policycheck, forbids that inbox in every domain.
func (t Target) sampleUser() string {
	for _, names := range t.Sample { // any partition
		if domain, _ := names[0].Split(); domain != "" && t.Namespace.Virtual {
			return probeUser + "@" + domain
		}
	}
	return probeUser
}

// openSample reports the partitions on which no sampled mailbox opens to SpoolFailed. It needs no rights, and may close
// the connection.
func (t Target) openSample(ctx context.Context, c *imapclient.Conn, user string) {
	ctx, cancel := context.WithTimeout(ctx, openLimit)
	defer cancel()

	viewer := t.Namespace.View(mbox.UserID(user), false, false)
	for _, names := range t.Sample {
		for name, reply := range openAny(ctx, c, viewer, names) {
			owner, _ := t.Namespace.Owner(name)
			t.SpoolFailed(owner, reply)
		}
	}
}

// openAny returns the replies if each of the mailboxes has a storage error. It sends an APPEND without a message, which
// cannot succeed. EXAMINE would read the whole index, and create a seen database.
//
// Cyrus: append.c, append_check, opens the mailbox for reading, before the rights are tested and the arguments parsed.
func openAny(ctx context.Context, c *imapclient.Conn, viewer mbox.Viewer, names []mbox.Name) map[mbox.Name]string {
	replies := make(map[mbox.Name]string)
	for _, name := range names {
		ext, ok := viewer.External(name)
		if !ok {
			continue
		}
		_, err := c.RunContext(ctx, "APPEND "+imapwire.Astring(string(ext))+" NIL")
		reply, _ := refusalIn(err) // the probes report a connection that fails
		if !backend.IsSpoolError(reply) {
			return nil
		}
		replies[name] = reply
	}
	return replies
}
