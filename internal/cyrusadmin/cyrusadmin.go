// Package cyrusadmin runs administrative IMAP commands on a Cyrus backend and returns typed results.
//
// Mailboxes are given by their internal names. A refusal by the server is an *imapclient.StatusError.
package cyrusadmin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// ErrNotAdmin means that the connection's identity is not in the backend's admins.
var ErrNotAdmin = errors.New("the login is not an administrator there")

// Client runs commands on one connection, one at a time.
type Client struct {
	// SeenSkipped is where callers note the users for whom SetSeen has returned ErrTooLong.
	SeenSkipped []mbox.UserID
	// Guard, if set, runs directly before replication commands are sent. Its error prevents them.
	Guard func() error
	// Unlogged, if set, keeps ApplyStates out of the sync log. Close closes it.
	Unlogged SyncServer

	conn  *imapclient.Conn
	ns    mbox.Namespace
	admin bool // CheckAdmin has succeeded
	// authname is our identity, if a Dialer has opened the connection.
	authname  string
	backends  imapclient.Backends // for further connections, likewise
	loginTime time.Duration
	// sieveFolders is set once replication commands treat #sieve as a mailbox.
	sieveFolders bool
}

// New returns a client for a connection that acts as no other user. The caller closes the connection.
func New(conn *imapclient.Conn, ns mbox.Namespace) *Client { return &Client{conn: conn, ns: ns} }

func (c *Client) checkGuard() error {
	if c.Guard == nil {
		return nil
	}
	return c.Guard()
}

// external returns a name as an administrator writes it.
func (c *Client) external(name mbox.Name) (mbox.Extern, error) {
	ext, ok := c.ns.View("", true, false).External(name)
	if !ok {
		return "", fmt.Errorf("mailbox %s has no name in IMAP", name)
	}
	return ext, nil
}

// CheckAdmin returns ErrNotAdmin unless the connection has administrator rights, and ErrTooOld if Cyrus cannot tell.
//
// Cyrus: imapd.c, cmdloop answers SYNCGET with BAD, or from 3.12 on with NO, unless the user is an admin. NAMESPACE cannot
// tell: everybody without an inbox lacks a personal namespace.
func (c *Client) CheckAdmin(ctx context.Context) error {
	if c.admin {
		return nil
	}
	_, err := c.conn.RunContext(ctx, "SYNCGET MAILBOXES ()")
	if errors.As(err, new(*imapclient.StatusError)) {
		return c.whyNoSyncGet(ctx)
	}
	c.admin = err == nil
	return err
}

// Create creates a mailbox on the partition that the backend chooses. That choice can make the process repeat unique IDs
// (see uniqueid.go), so after a success the connection is closed.
func (c *Client) Create(ctx context.Context, name mbox.Name) error {
	err := c.create(ctx, name, c.WithNewID())
	if err == nil && c.HasIDs() {
		c.EndProcess()
	}
	return err
}

// CreateOnDefault is Create for a backend that has defaultpartition, and so makes no choice. The connection stays open.
func (c *Client) CreateOnDefault(ctx context.Context, name mbox.Name) error {
	return c.create(ctx, name, c.WithNewID())
}

// CreateOn creates a mailbox on a partition.
func (c *Client) CreateOn(ctx context.Context, name mbox.Name, partition string) error {
	if err := checkPartition(partition); err != nil {
		return err
	}
	return c.create(ctx, name, strings.TrimSuffix(" "+partition, " "))
}

func (c *Client) create(ctx context.Context, name mbox.Name, parameters string) error {
	c.NoteChange(ctx, mbox.ChangeMailbox, name)
	ext, err := c.external(name)
	if err != nil {
		return err
	}
	_, err = c.conn.RunContext(ctx, "CREATE "+imapwire.Astring(string(ext))+parameters)
	return err
}

// Presence is what a backend has under a name.
type Presence uint8

const (
	Unknown     Presence = iota // returned with an error
	Absent                      // not listed
	Placeholder                 // listed only as a level above other mailboxes (RFC 9051 section 7.3.1)
	Present
)

// Lookup reports whether the backend has a mailbox. Only administrators see every mailbox: for other users it fails
// with ErrNotAdmin unless the mailbox is Present.
func (c *Client) Lookup(ctx context.Context, name mbox.Name) (Presence, error) {
	presence, err := c.list(ctx, name)
	if err == nil && presence != Present {
		err = c.CheckAdmin(ctx)
	}
	if err != nil {
		return Unknown, err
	}
	return presence, nil
}

func (c *Client) list(ctx context.Context, name mbox.Name) (Presence, error) {
	ext, err := c.external(name)
	if err != nil {
		return Unknown, err
	}
	untagged, err := c.conn.RunContext(ctx, `LIST "" `+imapwire.Astring(string(ext)))
	if err != nil {
		return Unknown, err
	}
	wildcards := strings.ContainsAny(string(ext), "*%") // then the name also matches other mailboxes
	for _, line := range untagged {
		if _, other, ok := imapclient.ParseList([]byte(line), "LIST"); !strings.HasPrefix(line, "* LIST ") || wildcards && ok && other != ext {
			continue
		}
		attributes, _, ok := strings.Cut(strings.ToLower(line), ")")
		if !ok || strings.Contains(attributes, `\noselect`) || strings.Contains(attributes, `\nonexistent`) {
			return Placeholder, nil
		}
		return Present, nil
	}
	return Absent, nil
}
