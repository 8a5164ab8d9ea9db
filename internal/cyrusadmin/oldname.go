package cyrusadmin

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// PreviousName says which other name was the last to be written with a mailbox's unique ID.
type PreviousName int

// The zero value means that the ID was not listed.
const (
	// NeverRenamed means that there is none.
	NeverRenamed PreviousName = iota + 1
	// RenamedWithin means a name under the same root that no longer has the ID.
	RenamedWithin
	// MaybeDuplicate means a name that may still have the ID.
	MaybeDuplicate
)

// HasPreviousNames reports whether the backend supports PreviousNames, as Cyrus does since 3.10.
func (c *Client) HasPreviousNames() bool { return c.conn.Caps.Has("IMAP4REV2") }

// PreviousNames returns that state for the mailboxes of a root, by unique ID, in a tenth of the time of IDs. It closes the client,
// because it changes the encoding of names.
//
// Cyrus keeps one record per ID. A write under another name, by a rename or to a duplicate, adds the previous name to the record
// (mboxlist.c, mboxlist_update_entry). With IMAP4rev2, LIST reports the latest as OLDNAME (imapd.c, list_response).
func (c *Client) PreviousNames(ctx context.Context, root mbox.Name) (map[string]PreviousName, error) {
	defer c.Close()
	naming, err := c.Naming(ctx)
	if err != nil {
		return nil, err
	}
	enabled, err := c.conn.RunContext(ctx, "ENABLE IMAP4rev2")
	if err != nil || !strings.Contains(strings.Join(enabled, " "), "ENABLED IMAP4rev2") {
		return nil, cmp.Or(err, fmt.Errorf("%w: IMAP4rev2 is offered but was not enabled", imapclient.ErrProtocol))
	}
	pattern := string(naming.External(root + "*"))
	local, domain, _ := strings.Cut(pattern, "*")
	states, state := map[string]PreviousName{}, MaybeDuplicate
	// The leading wildcard adds the deleted folders.
	err = c.sync(ctx, syncCommand(`LIST "" %s RETURN (STATUS (MAILBOXID))`, quote("*"+pattern)), func(kind string, d *dlist) error {
		switch kind {
		case "LIST":
			old, err := readOldName(d)
			if before, sameDomain := strings.CutSuffix(old, domain); old == "" {
				state = NeverRenamed
			} else if state = MaybeDuplicate; sameDomain && strings.Contains(before, local) {
				state = RenamedWithin // the pattern matches it, so as a duplicate it is listed too
			}
			return err
		case "STATUS":
			_, id, err := readMailboxID(d)
			if _, twice := states[id]; twice {
				state = MaybeDuplicate
			}
			if states[id] = state; len(states) > maxMailboxes {
				return fmt.Errorf("%s has more than %d folders", root, maxMailboxes)
			}
			return err
		}
		return nil
	})
	return states, err
}

// readOldName returns the OLDNAME of a LIST response (RFC 9051 section 6.3.9.7), or "".
func readOldName(d *dlist) (old string, err error) {
	if err := cmp.Or(d.skip(), d.skip(), d.skip()); err != nil { // attributes, separator, name
		return "", err
	}
	if next, err := d.in.Peek(1); err != nil || next[0] == '\r' {
		return "", err
	}
	err = cmp.Or(d.expect("(OLDNAME"), d.expect("("), str(d, &old))
	return old, err
}
