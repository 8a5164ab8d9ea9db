package cyrusadmin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// ErrDenied means that a backend bars a user, by cyr_deny or by its shutdown file.
var ErrDenied = errors.New("the user is denied")

// UserSession is a connection that acts as a user. It reaches what replication does not carry.
type UserSession struct {
	c *Client
	// prefixes are those of the personal, other users' and shared namespaces (RFC 2342).
	prefixes [3]string
}

// AsUser opens a second connection, on which the administrator acts as a user. The backend must have the user's inbox,
// or autocreate would make one. The caller must Close the session.
func (c *Client) AsUser(ctx context.Context, user mbox.UserID) (*UserSession, error) {
	if c.backends == nil {
		return nil, errors.New("the connection was not opened by a Dialer")
	}
	conn, err := imapclient.Dialer{Backends: c.backends, Timeout: backend.LoginLimit}.Connect(ctx, c.conn.Server, string(user), "")
	s := &UserSession{c: New(conn, c.ns)}
	var lines []string
	if err == nil {
		lines, err = conn.RunContext(ctx, "NAMESPACE")
	}
	// Cyrus: global.c, mysasl_proxy_policy, lets an administrator log in for a denied user; imapd.c, cmdloop, then says BYE.
	if bye, ok := errors.AsType[*imapclient.ByeError](err); ok && bye.Alert {
		return nil, fmt.Errorf("%w (%.100q)", ErrDenied, bye.Text)
	} else if err != nil && !isRefusal(err) {
		return nil, fmt.Errorf("logging in as %s: %w", user, err)
	}
	for _, line := range lines {
		for i, kind := range imapclient.ParseNamespace([]byte(line)) {
			if i < len(s.prefixes) {
				s.prefixes[i], _, _ = strings.Cut(kind, "\x00")
			}
		}
	}
	return s, nil
}

func isRefusal(err error) bool { return errors.As(err, new(*imapclient.StatusError)) }

// Close logs out.
func (s *UserSession) Close() { s.c.Close() }

// Owns reports whether a folder, as the user writes it, is in their personal namespace.
func (s *UserSession) Owns(folder string) bool {
	under := func(prefix string) bool {
		return len(folder) >= len(prefix) && strings.EqualFold(folder[:len(prefix)], prefix)
	}
	own, others, shared := s.prefixes[0], s.prefixes[1], s.prefixes[2]
	return strings.EqualFold(folder, "INBOX") || under(own) && (others == "" || !under(others)) && (shared == "" || !under(shared))
}

// computedEntries begins the private server annotations that Cyrus derives (annotate.c: usermodseq, usercounters).
const computedEntries = "/private/vendor/cmu/cyrus-imapd/user"

// ServerAnnotations returns the user's private annotations of the server (RFC 5464), and closes the connection. Values are in
// IMAP syntax.
//
// The process must serve nobody afterwards, as in FreeSpace. Cyrus computes every entry that matches a pattern, the free space
// too, before it drops the shared ones (annotate.c, annotate_state_fetch).
func (s *UserSession) ServerAnnotations(ctx context.Context) (map[string]string, error) {
	defer s.c.conn.Net.Close()
	entries := map[string]string{}
	err := s.c.sync(ctx, syncCommand("GETMETADATA (DEPTH infinity) \"\" /private\r\nend %s", endProcess), func(kind string, d *dlist) error {
		if kind != "METADATA" {
			return nil
		}
		if err := d.skip(); err != nil {
			return err
		}
		return d.list(func() error {
			entry, err := d.text()
			if err != nil {
				return err
			}
			value, err := d.copy(nil)
			if string(value) != "NIL" && !strings.HasPrefix(entry, computedEntries) {
				entries[entry] = string(value)
			}
			return err
		})
	})
	if isRefusal(err) { // it has no METADATA
		return entries, nil
	}
	return entries, err
}

// SetServerAnnotation stores a value from ServerAnnotations, or removes the entry if value is empty. It reports false if
// the backend refuses, as one does that does not know the entry (annotation_allow_undefined).
func (s *UserSession) SetServerAnnotation(ctx context.Context, entry, value string) (bool, error) {
	if value == "" {
		value = "NIL"
	}
	err := s.c.sync(ctx, syncCommand(`SETMETADATA "" (%s %s)`, quote(entry), value), nil)
	if isRefusal(err) {
		return false, nil
	}
	return err == nil, err
}

// HasConversations reports whether the backend keeps the conversations database, which JMAP needs.
func (c *Client) HasConversations() bool { return c.conn.Caps.Has("XCONVERSATIONS") }
