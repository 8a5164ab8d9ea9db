package cyrusadmin

import (
	"context"
	"errors"
	"slices"
	"strings"

	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// ErrNoIdentity means that this node has no administrator's login for the backends.
var ErrNoIdentity = errors.New("move.authname is not set on this coordinator")

// Dialer connects a coordinator to backends as an administrator.
type Dialer struct {
	// Authname is move.authname. If it is empty, Dial fails with ErrNoIdentity.
	Authname string
	// Settings returns how a backend is reached, with the administrator's name and password in place of the frontends'.
	Settings  func(mbox.Server) (backend.Settings, error)
	Namespace mbox.Namespace
}

// Dial logs in and checks that the identity is an administrator there. Every call makes a real attempt, whatever failed
// before. The caller must Close the client.
func (d Dialer) Dial(ctx context.Context, server mbox.Server) (*Client, error) {
	if d.Authname == "" {
		return nil, ErrNoIdentity
	}
	settings, err := d.Settings(server)
	if err != nil {
		return nil, err
	}
	set := backend.New(backend.Config{Servers: map[mbox.Server]backend.Settings{server: settings}})
	conn, err := imapclient.Dialer{Backends: set}.Connect(ctx, server, "", "")
	if err != nil {
		return nil, err
	}
	c := New(conn, d.Namespace)
	c.authname, c.backends = d.Authname, set
	if err := c.CheckAdmin(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Conn returns the connection, for commands that have no method here.
func (c *Client) Conn() *imapclient.Conn { return c.conn }

// Close logs out.
func (c *Client) Close() { c.conn.Logout() }

// Servername returns the name in the backend's greeting, "" if it has none.
//
// Cyrus: imapd.c, cmdloop, greets with "SERVERNAME [Cyrus IMAP VERSION] server ready", or without both if serverinfo is off.
func (c *Client) Servername() mbox.Server {
	words := strings.Fields(c.conn.Greeting)
	if len(words) < 3 || !slices.Equal(words[len(words)-2:], []string{"server", "ready"}) {
		return ""
	}
	return mbox.Server(words[0])
}
