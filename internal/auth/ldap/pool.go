package ldap

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/go-ldap/ldap/v3"

	"murder/internal/auth"
	"murder/internal/auth/servers"
)

// refusedPause is how long a refused service password is not sent again, unless an operator asks or the file has
// changed: directories lock accounts after a few wrong passwords.
const refusedPause = 10 * time.Minute

// pageSize is below Active Directory's MaxPageSize (1000) and not above slapd's default sizelimit (500).
const pageSize = 500

// pool is the connections to one server. One is shared by all searches. The others carry one bind or one paged search
// at a time: a bind changes a connection's identity, and slapd keeps one paging cookie per connection.
type pool struct {
	cfg    *Config
	url    *url.URL
	finder chan *client  // holds the shared connection, or nil; the goroutine that takes it out may replace it
	places chan struct{} // one for each exclusive connection in use

	mu        sync.Mutex
	idle      []*client // exclusive connections
	closed    bool
	refused   string // the service password that was refused last
	refusedAt time.Time
}

func newPool(cfg *Config, text string) (*pool, error) {
	u, err := url.Parse(text)
	if err != nil {
		return nil, err
	}
	p := &pool{cfg: cfg, url: u, finder: make(chan *client, 1), places: make(chan struct{}, max(1, cfg.Connections-1))}
	p.finder <- nil
	return p, nil
}

func (p *pool) close() {
	c := <-p.finder
	c.close()
	p.finder <- nil
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, c := range p.idle {
		c.close()
	}
	p.idle = nil
}

// search uses the shared connection, and retries on a new one if that had died unnoticed.
func (p *pool) search(ctx context.Context, request *ldap.SearchRequest) ([]*ldap.Entry, error) {
	for {
		c, fresh, err := p.searcher(ctx)
		if err != nil {
			return nil, err
		}
		result, err := c.search(ctx, request)
		if !unanswered(err) || ctx.Err() != nil {
			return result.Entries, err
		}
		c.retire()
		if errors.Is(err, servers.ErrSlow) {
			return nil, err
		}
		if fresh {
			return nil, fmt.Errorf("%w: %w", servers.ErrDown, broke(err))
		}
	}
}

// searchPaged is search with the paged results control (RFC 2696). The time limit applies to each page.
func (p *pool) searchPaged(ctx context.Context, request *ldap.SearchRequest) (found []*ldap.Entry, err error) {
	err = p.exclusive(ctx, func(c *client) error {
		password, err := p.password(ctx)
		if err == nil {
			err = p.login(ctx, c, password)
		}
		if err != nil {
			return err
		}
		found = nil
		for cookie := []byte(nil); len(found) < request.SizeLimit; {
			page := *request
			page.Controls = []ldap.Control{&ldap.ControlPaging{PagingSize: pageSize, Cookie: cookie}}
			result, err := c.search(ctx, &page)
			found = append(found, result.Entries...)
			next, ok := ldap.FindControl(result.Controls, ldap.ControlTypePaging).(*ldap.ControlPaging)
			if err != nil || !ok || len(next.Cookie) == 0 {
				return err
			}
			cookie = next.Cookie
		}
		return ldap.NewError(ldap.LDAPResultSizeLimitExceeded, ldap.ErrSizeLimitExceeded)
	})
	return found, err
}

// searcher returns the shared connection; fresh reports that it is new.
func (p *pool) searcher(ctx context.Context) (c *client, fresh bool, err error) {
	select {
	case c = <-p.finder:
	case <-ctx.Done():
		return nil, false, ctx.Err()
	}
	defer func() { p.finder <- c }()
	if c.usable() {
		return c, false, nil
	}
	c.retire()
	password, err := p.password(ctx)
	if err != nil {
		return nil, true, err
	}
	if c, err = p.dial(ctx, p.cfg.Timeout); err != nil || p.cfg.BindDN == "" {
		return c, true, err
	}
	if err = p.login(ctx, c, password); err != nil {
		c.close()
		if !errors.Is(err, servers.ErrDown) {
			err = fmt.Errorf("%w: %w", servers.ErrDown, broke(err))
		}
		return nil, true, err
	}
	return c, true, nil
}

// password returns the service account's password, unless the server has recently refused it.
func (p *pool) password(ctx context.Context) (string, error) {
	if p.cfg.BindDN == "" {
		return "", nil
	}
	password, err := p.cfg.Password()
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && password == p.refused && time.Since(p.refusedAt) < refusedPause && !auth.IsAnew(ctx) {
		err = p.misfit()
	}
	if err != nil {
		return "", fmt.Errorf("%w: %w", servers.ErrDown, err)
	}
	return password, nil
}

// login binds as the service account, or anonymously without one. A refusal wraps servers.ErrDown.
func (p *pool) login(ctx context.Context, c *client, password string) error {
	request := &ldap.SimpleBindRequest{Username: p.cfg.BindDN, Password: password, AllowEmptyPassword: p.cfg.BindDN == ""}
	_, err := c.bind(ctx, "logging in as "+p.cfg.BindDN, request)
	if err == nil || unanswered(err) {
		return err
	}
	if hasCode(err, ldap.LDAPResultInvalidCredentials) {
		p.mu.Lock()
		p.refused, p.refusedAt = password, time.Now()
		p.mu.Unlock()
		err = p.misfit()
	}
	return fmt.Errorf("%w: %w", servers.ErrDown, err)
}

func (p *pool) misfit() error {
	return fmt.Errorf("%s cannot bind (49): check bind_password_file; no user of this source can log in", p.cfg.BindDN)
}

// broke explains a network error. A timeout and a server's own refusal need no explanation.
func broke(err error) error {
	if answer := (*ldap.Error)(nil); errors.Is(err, servers.ErrSlow) || errors.As(err, &answer) && answer.ResultCode < ldap.ErrorNetwork {
		return err
	}
	return fmt.Errorf("the connection was lost: %w", err)
}

// bind checks a user's password and returns the response controls. A refusal by the directory is an *ldap.Error.
func (p *pool) bind(ctx context.Context, dn, password string) (controls []ldap.Control, err error) {
	if password == "" { // the bind would be anonymous, and succeed: RFC 4513 section 5.1.2
		return nil, ldap.NewError(ldap.ErrorEmptyPassword, errors.New("the password is empty"))
	}
	request := ldap.NewSimpleBindRequest(dn, password, []ldap.Control{ldap.NewControlBeheraPasswordPolicy()})
	err = p.exclusive(ctx, func(c *client) (err error) {
		controls, err = c.bind(ctx, "checking a password", request)
		return err
	})
	return controls, err
}

// exclusive runs f on a connection that nothing else uses, and again on another if that one had died unnoticed.
func (p *pool) exclusive(ctx context.Context, f func(*client) error) error {
	select {
	case p.places <- struct{}{}:
		defer func() { <-p.places }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		c, fresh, err := p.take(ctx)
		if err != nil {
			return err
		}
		if err = f(c); !unanswered(err) {
			p.keep(c)
			return err
		}
		c.close()
		if ctx.Err() != nil || errors.Is(err, servers.ErrSlow) || errors.Is(err, servers.ErrDown) {
			return err
		}
		if fresh {
			return fmt.Errorf("%w: %w", servers.ErrDown, broke(err))
		}
	}
}

// take returns an idle connection, or else a new one.
func (p *pool) take(ctx context.Context) (c *client, fresh bool, err error) {
	for {
		p.mu.Lock()
		if len(p.idle) == 0 {
			p.mu.Unlock()
			c, err = p.dial(ctx, p.cfg.Timeout)
			return c, true, err
		}
		c = p.idle[len(p.idle)-1]
		p.idle = p.idle[:len(p.idle)-1]
		p.mu.Unlock()
		if c.usable() {
			return c, false, nil
		}
		c.close()
	}
}

func (p *pool) keep(c *client) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		c.close()
		return
	}
	p.idle = append(p.idle, c)
}

// greet reports whether the server responds on a new connection. Any response to a search for the root DSE will do
// (RFC 4512 section 5.1).
func (p *pool) greet() error {
	limit := p.cfg.Timeout / 2
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	c, err := p.dial(ctx, limit)
	if err != nil {
		return err
	}
	defer c.close()
	if _, err = c.search(ctx, entryQuery("", noAttributes).request(limit)); unanswered(err) {
		return broke(err)
	}
	return nil
}

// dial connects, with TLS unless the operator allows plain text. No password is sent before the handshake.
func (p *pool) dial(ctx context.Context, limit time.Duration) (*client, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c, err := p.connect(ctx, limit)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		c.close()
		return nil, fmt.Errorf("%w: connecting took more than %v", servers.ErrDown, limit)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", servers.ErrDown, p.explain(err))
	}
	return c, nil
}

func (p *pool) connect(ctx context.Context, limit time.Duration) (*client, error) {
	network, addr, port := "tcp", "", p.url.Port()
	switch p.url.Scheme {
	case "ldapi": // ldapi:///run/slapd/ldapi; without a path OpenLDAP's default
		network, addr = "unix", cmp.Or(strings.TrimSuffix(p.url.Path, "/"), "/var/run/slapd/ldapi")
	case "ldaps":
		addr = net.JoinHostPort(p.url.Hostname(), cmp.Or(port, ldap.DefaultLdapsPort))
	default:
		addr = net.JoinHostPort(p.url.Hostname(), cmp.Or(port, ldap.DefaultLdapPort))
	}
	socket, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	settings := &tls.Config{MinVersion: tls.VersionTLS12}
	if p.cfg.TLS != nil {
		settings = p.cfg.TLS(p.url.Hostname())
	}
	settings.ServerName = p.url.Hostname()
	stream := socket
	if p.url.Scheme == "ldaps" {
		secured := tls.Client(socket, settings)
		if err := secured.HandshakeContext(ctx); err != nil {
			socket.Close()
			return nil, err
		}
		stream = secured
	}
	c := &client{conn: ldap.NewConn(stream, p.url.Scheme == "ldaps"), socket: socket, limit: limit, used: time.Now()}
	c.conn.Start()
	if p.url.Scheme != "ldap" || p.cfg.AllowPlaintext {
		return c, nil
	}
	// The library stops reading at the first message after this request. If that is not the response, only its own
	// timeout ends the wait.
	c.conn.SetTimeout(limit)
	stop := context.AfterFunc(ctx, func() { socket.Close() })
	if err = c.conn.StartTLS(settings); !stop() {
		err = cmp.Or(ctx.Err(), err)
	}
	c.conn.SetTimeout(0)
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// explain says what helps where a connection cannot be had.
func (p *pool) explain(err error) error {
	text, host := err.Error(), p.url.Hostname()
	var answer *ldap.Error
	switch {
	case strings.Contains(text, "failed to parse certificate"), strings.Contains(text, "legacy Common Name"):
		return fmt.Errorf("%s has an invalid certificate, such as the one that Samba generates: "+
			"issue one with a positive serial number and the host name as subjectAltName (%w)", host, err)
	case strings.Contains(text, "unknown authority"):
		return fmt.Errorf("%s presents a certificate from an unknown CA: set ca_file", host)
	case strings.Contains(text, "x509: certificate is"), strings.Contains(text, "x509: cannot validate"):
		return fmt.Errorf("%s presents a certificate for other names: use one of its names in urls (%w)", host, err)
	case errors.As(err, &answer) && answer.ResultCode < ldap.ErrorNetwork:
		return fmt.Errorf("%s does not offer STARTTLS: use ldaps://, or set allow_plaintext on a trusted network (%w)", host, err)
	}
	return err
}
