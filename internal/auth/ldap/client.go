package ldap

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	ber "github.com/go-asn1-ber/asn1-ber"
	"github.com/go-ldap/ldap/v3"

	"murder/internal/auth/servers"
)

// maxMessage is the size limit of one response. The library's default is 2 GB, and it has no limit per connection.
const maxMessage = 16 << 20

func init() { ber.MaxPacketLengthBytes = maxMessage }

// idleFor is how long an unused connection is reused. Active Directory closes them after 15 minutes.
const idleFor = 5 * time.Minute

// client is a go-ldap connection whose requests honour a context and a time limit. The library's own timeout does
// not interrupt a blocked write, and only closing the socket does.
type client struct {
	conn   *ldap.Conn
	socket net.Conn
	limit  time.Duration // of one request

	mu      sync.Mutex
	used    time.Time
	pending int  // requests that are neither answered nor timed out
	retired bool // closes when pending is 0
}

// usable reports whether new requests may use the connection.
func (c *client) usable() bool {
	if c == nil || c.conn.IsClosing() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.retired && time.Since(c.used) < idleFor
}

// close closes the connection now, which fails its pending requests.
func (c *client) close() {
	if c != nil {
		c.socket.Close()
		c.conn.Close()
	}
}

// retire closes the connection as soon as no request waits for a response on it.
func (c *client) retire() {
	if c != nil {
		c.update(func() { c.retired = true })
	}
}

func (c *client) update(change func()) {
	c.mu.Lock()
	change()
	c.used = time.Now()
	done := c.retired && c.pending == 0
	c.mu.Unlock()
	if done {
		c.close()
	}
}

// search may run beside other searches. One that times out retires the connection, and the others still get their
// responses. The result is never nil: with an error it holds the entries received before it.
func (c *client) search(ctx context.Context, request *ldap.SearchRequest) (*ldap.SearchResult, error) {
	type response struct {
		result *ldap.SearchResult
		err    error
	}
	responses := make(chan response, 1)
	c.update(func() { c.pending++ })
	timer := time.AfterFunc(c.limit, func() {
		c.update(func() { c.pending, c.retired = c.pending-1, true })
		responses <- response{err: servers.Waited("a search", c.limit)}
	})
	go func() {
		result, err := c.conn.Search(request)
		if timer.Stop() {
			c.update(func() { c.pending-- })
			responses <- response{result, err}
		}
	}()
	var r response
	select {
	case r = <-responses:
	case <-ctx.Done():
		r.err = ctx.Err()
	}
	if r.result == nil {
		r.result = &ldap.SearchResult{}
	}
	if errors.Is(r.err, ldap.ErrSizeLimitExceeded) { // the server ignored the limit, and the library enforced it
		r.err = ldap.NewError(ldap.LDAPResultSizeLimitExceeded, r.err)
	}
	return r.result, r.err
}

// bind authenticates the connection and returns the response controls. No other request may be pending (RFC 4511
// section 4.2.1). what names the step in the error of a timeout.
func (c *client) bind(ctx context.Context, what string, request *ldap.SimpleBindRequest) ([]ldap.Control, error) {
	limited, cancel := context.WithTimeout(ctx, c.limit)
	defer cancel()
	stop := context.AfterFunc(limited, c.close)
	result, err := c.conn.SimpleBind(request)
	if !stop() {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, servers.Waited(what, c.limit)
	}
	c.update(func() {})
	if result == nil {
		return nil, err
	}
	return result.Controls, err
}

// hasCode reports whether err is an LDAP result with one of the codes.
func hasCode(err error, codes ...uint16) bool {
	var result *ldap.Error
	return errors.As(err, &result) && ldap.IsErrorAnyOf(result, codes...)
}

// unanswered reports whether err says nothing about the request: the connection broke, the response was late or
// malformed, or the server is busy or shutting down.
func unanswered(err error) bool {
	var result *ldap.Error
	switch {
	case err == nil:
		return false
	case !errors.As(err, &result):
		return true
	case result.ResultCode == ldap.ErrorFilterCompile, result.ResultCode == ldap.ErrorEmptyPassword: // never sent
		return false
	}
	return result.ResultCode >= ldap.ErrorNetwork && result.ResultCode < maxLibraryCode || hasCode(err, ldap.LDAPResultBusy, ldap.LDAPResultUnavailable)
}

// go-ldap numbers its own errors from ldap.ErrorNetwork (200). Result codes of servers are lower, or from 4096.
const maxLibraryCode = 4096
