package cyrusadmin

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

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
// before, and takes at most backend.LoginLimit. The caller must Close the client.
func (d Dialer) Dial(ctx context.Context, server mbox.Server) (*Client, error) {
	if d.Authname == "" {
		return nil, ErrNoIdentity
	}
	settings, err := d.Settings(server)
	if err != nil {
		return nil, err
	}

	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, backend.LoginLimit)
	defer cancel()
	set := backend.New(backend.Config{Servers: map[mbox.Server]backend.Settings{server: settings}})
	conn, err := imapclient.Dialer{Backends: set, Timeout: backend.LoginLimit}.Connect(ctx, server, "", "")
	if err != nil {
		return nil, err
	}
	c := New(conn, d.Namespace)
	c.authname, c.backends, c.loginTime = d.Authname, set, time.Since(began)
	if err := c.CheckAdmin(ctx); err != nil {
		c.Close()
		return nil, err
	}

	// Only frontends must have the backends' unixhierarchysep. With the wrong separator, every mailbox would seem absent.
	naming, err := c.Naming(ctx)
	switch {
	case err == nil:
		c.ns.Dot = naming.ns.Dot
	case !errors.Is(err, errNoSeparator):
		c.Close()
		return nil, err
	}
	return c, nil
}

// LoginTime is how long Dial took. A time limit that includes another login must allow for it.
func (c *Client) LoginTime() time.Duration { return c.loginTime }

// Conn returns the connection, for commands that have no method here.
func (c *Client) Conn() *imapclient.Conn { return c.conn }

// Close logs out.
func (c *Client) Close() {
	c.conn.Logout()
	if c.Unlogged != nil {
		c.Unlogged.Close()
	}
}

// Servername returns the name in the backend's greeting, "" if it has none.
func (c *Client) Servername() mbox.Server { return ServernameIn(c.conn.Greeting) }

// ServernameIn is Servername for a greeting, with or without its status and response code.
//
// Cyrus: imapd.c, cmdloop, greets with "SERVERNAME [Cyrus IMAP VERSION] server ready", or without both if serverinfo is off.
func ServernameIn(greeting string) mbox.Server {
	greeting = strings.TrimPrefix(greeting, "* OK ")
	if strings.HasPrefix(greeting, "[") {
		_, greeting, _ = strings.Cut(greeting, "]")
	}
	words := strings.Fields(greeting)
	if len(words) < 3 || !slices.Equal(words[len(words)-2:], []string{"server", "ready"}) {
		return ""
	}
	return mbox.Server(words[0])
}
