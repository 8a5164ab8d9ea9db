package cyrusadmin

import (
	"context"
	"errors"
	"slices"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// This file reaches what Cyrus keeps under a name after its mailbox is gone.

// ServerAnnotationsOf returns a user's private annotations of the server. The user needs no inbox. Annotate with an empty
// name changes them, if the backend HasServerNotes.
func (c *Client) ServerAnnotationsOf(ctx context.Context, user mbox.UserID) (list []Annotation, err error) {
	err = c.eachServerAnnotation(ctx, func(a Annotation) {
		if a.UserID == string(user) {
			list = append(list, a)
		}
	})
	return list, err
}

// SetRights changes an entry of an ACL (RFC 4314 section 3.1). Empty rights remove it.
func (c *Client) SetRights(ctx context.Context, name mbox.Name, identifier, rights string) error {
	c.NoteChange(ctx, mbox.ChangeMailbox, name)
	ext, err := c.external(name)
	if err != nil {
		return err
	}

	entry := imapwire.Astring(string(ext)) + " " + imapwire.Astring(identifier)
	command := "DELETEACL " + entry
	if rights != "" {
		command = "SETACL " + entry + " " + imapwire.Astring(rights)
	}
	_, err = c.conn.RunContext(ctx, command)
	return err
}

// RemoveQuota removes a quota root, if there is one.
func (c *Client) RemoveQuota(ctx context.Context, root mbox.Name) error {
	if q, err := c.QuotaLimits(ctx, root); err != nil || q.Root == "" {
		return err
	}
	c.NoteChange(ctx, mbox.ChangeQuota, root)
	return c.sync(ctx, syncCommand("SYNCAPPLY UNQUOTA %s", quote(root)), nil)
}

// SharesFiles reports whether a name without an inbox leads to a user's subscriptions and seen state. From 3.6 on, Cyrus
// finds those by the inbox's unique ID, also through the tombstone of a rename (mboxname.c, mboxname_conf_getpath). No
// command shows a tombstone, so this adds a subscription and removes it again.
func (c *Client) SharesFiles(ctx context.Context, former, user mbox.UserID) (bool, error) {
	const marker = "murder-no-such-mailbox"
	if err := c.Subscribe(ctx, former, marker, true); err != nil {
		return false, err
	}
	list, err := c.Subscriptions(ctx, user)
	return slices.Contains(list, marker), errors.Join(err, c.Subscribe(ctx, former, marker, false))
}
