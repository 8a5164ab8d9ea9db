package cyrusadmin

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// Cyrus without libuuid takes unique IDs from rand() (lib/util.c, makeuuid), and from 3.6 on mailboxes with one ID share
// their files. Besides the query for free space, a process's first choice of a partition reseeds rand() with the time
// (partlist.c, partlist_initialize). It makes that choice for a mailbox without a parent, unless defaultpartition is set.

// HasIDs reports whether the backend shows and accepts unique IDs (RFC 8474), as Cyrus does since 3.2.
func (c *Client) HasIDs() bool { return c.conn.Caps.Has("OBJECTID") }

// WithNewID returns the parameter of CREATE and LOCALCREATE that gives the mailbox a random ID, if the backend takes one.
func (c *Client) WithNewID() string {
	if !c.HasIDs() {
		return ""
	}
	return " (MAILBOXID " + strings.ToLower(rand.Text()[:24]) + ")"
}

// EndProcess closes the connection so that its process serves nobody else. Cyrus logs an error for that.
func (c *Client) EndProcess() { c.conn.Net.Leave("z " + endProcess + "\r\n") }

// IDs calls each with every mailbox that is listed with a unique ID. Its memory is constant, and Cyrus opens no mailbox for it
// (statuscache_db.c, status_lookup_mbentry).
func (c *Client) IDs(ctx context.Context, each func(name mbox.Extern, id string)) error {
	return c.listStatus(ctx, "MAILBOXID", func(name mbox.Extern, id string, _ uint32) {
		if id != "" {
			each(name, id)
		}
	})
}

// IDsAndValidity lists every mailbox, also with its UIDVALIDITY, which Cyrus takes from its mailbox list too. The ID is empty if
// that list has none.
func (c *Client) IDsAndValidity(ctx context.Context, each func(name mbox.Extern, id string, validity uint32)) error {
	return c.listStatus(ctx, "UIDVALIDITY MAILBOXID", each)
}

func (c *Client) listStatus(ctx context.Context, items string, each func(name mbox.Extern, id string, validity uint32)) error {
	cmd := imapclient.NewCommand(`LIST "" (*) RETURN (STATUS (` + items + `))`)
	cmd.IdleTimeout = idleTimeout
	in, count := bufio.NewReader(nil), 0
	return c.conn.Stream(ctx, cmd, func(r *imapclient.Response) error {
		if !strings.HasPrefix(r.Head(), "* STATUS ") {
			return nil
		}
		if count++; count > maxMailboxes {
			return fmt.Errorf("the backend has more than %d mailboxes", maxMailboxes)
		}
		return readSyncResponse(in, r, func(_ string, d *dlist) error {
			var name mbox.Extern
			var id string
			var validity uint32
			err := cmp.Or(str(d, &name), d.expect("("))
			if err == nil && d.expect("UIDVALIDITY") == nil { // Cyrus: imapd.c, print_statusline, has a fixed order
				err = number(d, &validity)
			}
			// Before 3.6, an old or undumped record can lack the ID, and Cyrus prints the null pointer (3.2: statuscache_db.c,
			// status_fill_mbentry).
			if err = cmp.Or(err, d.expect("MAILBOXID"), d.expect("(")); err == nil && !d.peekIs("(null)") {
				err = str(d, &id)
			}
			if err == nil {
				each(name, id, validity)
			}
			return err
		})
	})
}

// FoldersByID returns the states of the mailboxes that the backend has under those unique IDs. Before Cyrus 3.6 that takes a listing,
// because the lookup of an unknown ID crashes imapd (3.2: sync_support.c, sync_mailbox_byuniqueid).
func (c *Client) FoldersByID(ctx context.Context, ids []string) ([]Folder, error) {
	if c.HasSieveFolders() {
		return getFolders(ctx, c, "UNIQUEIDS", ids)
	}
	naming, err := c.Naming(ctx)
	if err != nil || !c.HasIDs() {
		return nil, err
	}
	wanted := make(map[string]bool, len(ids))
	for _, id := range ids {
		wanted[id] = true
	}
	var names []mbox.Name
	err = c.listStatus(ctx, "MAILBOXID", func(name mbox.Extern, id string, _ uint32) {
		if wanted[id] || id == "" { // the mailbox itself has an ID even if its record has none
			names = append(names, naming.Internal(name)...)
		}
	})
	if err != nil {
		return nil, err
	}
	folders, err := c.States(ctx, names)
	return slices.DeleteFunc(folders, func(f Folder) bool { return !wanted[f.UniqueID] }), err
}

// explainMoved adds to a refusal of a folder which other mailbox has its unique ID, if one does.
func (c *Client) explainMoved(ctx context.Context, f Folder, refusal error) error {
	others, err := c.FoldersByID(ctx, []string{f.UniqueID})
	if err != nil || len(others) == 0 || others[0].Name == f.Name {
		return refusal
	}
	return &DuplicateIDError{Name: f.Name, Other: others[0].Name, Server: c.conn.Server, refusal: refusal}
}

// DuplicateIDError means that a backend refuses a mailbox because another one there has the same unique ID.
type DuplicateIDError struct {
	Name, Other mbox.Name
	Server      mbox.Server
	refusal     error
}

func (e *DuplicateIDError) Error() string {
	return fmt.Sprintf("%s has the same unique ID as %s on %s; see docs/runbooks/recovery.md#duplicate-unique-ids", e.Name, e.Other, e.Server)
}

func (e *DuplicateIDError) Unwrap() error { return e.refusal }
