package admin

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"murder/internal/network"
)

const maxAnswer = 64 << 20 // octets of one answer

// Error is an answer that is not what was asked for.
type Error struct {
	Code    int       `json:"-"` // HTTP status
	Message string    `json:"error"`
	Hint    string    `json:"hint,omitempty"`
	Cause   ErrorCode `json:"error_code,omitempty"`
}

func (e *Error) Error() string {
	if e.Hint == "" {
		return e.Message
	}
	return e.Message + " (" + e.Hint + ")"
}

// Client talks to one node. It may be used from any goroutine.
type Client struct {
	base     string
	http     *http.Client
	allNodes bool
	operator string
}

// NewClient makes a client for an address: the path of a unix socket ("/run/murder/admin.sock" or
// "unix:..."), or "http://...", "https://...", or host:port for plain HTTP. conf is for https only.
func NewClient(address string, conf *tls.Config) (*Client, error) {
	return NewClientOn(nil, address, conf)
}

// NewClientOn is NewClient on a network.
func NewClientOn(on *network.Network, address string, conf *tls.Config) (*Client, error) {
	t := &http.Transport{TLSClientConfig: conf, MaxIdleConns: 4, IdleConnTimeout: 30 * time.Second}
	t.DialContext = func(ctx context.Context, _, at string) (net.Conn, error) { return on.Dial(ctx, net.Dialer{}, at) }
	c := &Client{http: &http.Client{Transport: t}}
	path, unix := strings.CutPrefix(address, "unix:")
	switch {
	case unix || strings.Contains(address, "/") && !strings.Contains(address, "://"):
		t.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) { return on.DialUnix(ctx, path) }
		c.base = "http://node"
	case strings.HasPrefix(address, "http://"), strings.HasPrefix(address, "https://"):
		c.base = strings.TrimSuffix(address, "/")
	default:
		if _, _, err := net.SplitHostPort(address); err != nil {
			return nil, fmt.Errorf("admin address %q: want the path of a socket, a URL, or host:port", address)
		}
		c.base = "http://" + address
	}
	return c, nil
}

// Close drops idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Status describes the cluster as the node sees it.
func (c *Client) Status(ctx context.Context) (Status, error) { return GetStatus.Do(ctx, c) }

// ConflictsBetween lists the conflicts between two servers.
func (c *Client) ConflictsBetween(ctx context.Context, a, b string) (list []Conflict, err error) {
	err = lines(ctx, c, ListConflicts.With("between", a, b), func(all []Conflict) error { // may exceed maxAnswer
		list = all
		return nil
	})
	return list, err
}

// Backup writes a snapshot of the cluster's state to w.
func (c *Client) Backup(ctx context.Context, w io.Writer) error {
	resp, err := c.send(ctx, Route(downloadBackup), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return fmt.Errorf("reading backup: %w", err)
	}
	return nil
}

// Restore compares a backup with the map and, with apply, makes the map like it. Names that changed after the log
// index asOf are left alone, unless it is 0 or the node is older.
func (c *Client) Restore(ctx context.Context, backup io.Reader, apply bool, asOf uint64) (a RestoreReport, err error) {
	restore := restoreBackup.With("as_of", strconv.FormatUint(asOf, 10)).WithFlag("apply", apply)
	err = c.do(ctx, Route(restore), backup, &a)
	return a, err
}

func (c *Client) do(ctx context.Context, route Route, in, out any) error {
	resp, err := c.send(ctx, route, in)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, none := out.(*None); none {
		return nil
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(out); err != nil {
		return fmt.Errorf("response of %s to %s: %w", c.base, route.Path, err)
	}
	return nil
}

// urlOf refuses a parameter that the route does not declare, because the node would ignore it.
func (c *Client) urlOf(route Route) (string, error) {
	query := url.Values{}
	if c.allNodes && route.takes(AllParam.Name) {
		query.Set(AllParam.Name, "")
	}
	for name, values := range route.values {
		if !route.takes(name) {
			return "", fmt.Errorf("%s %s has no parameter %q", route.Method, route.Path, name)
		}
		query[name] = values
	}
	return strings.TrimSuffix(c.base+route.Path+"?"+query.Encode(), "?"), nil
}

// send returns a good answer, or a health answer that says no.
func (c *Client) send(ctx context.Context, route Route, in any) (*http.Response, error) {
	target, err := c.urlOf(route)
	if err != nil {
		return nil, err
	}
	body, raw := in.(io.Reader)
	if in != nil && !raw {
		data, err := json.Marshal(in)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(data)
	}
	req, err := http.NewRequestWithContext(ctx, route.Method, target, body)
	if err != nil {
		return nil, err
	}
	if c.operator != "" {
		req.Header.Set(operatorHeader, url.QueryEscape(c.operator))
	}
	resp, err := c.http.Do(req)
	if err != nil {
		var u *url.Error
		if errors.As(err, &u) {
			err = u.Err // without a URL that nobody has typed
		}
		return nil, fmt.Errorf("talking to the node: %w", err)
	}
	if resp.StatusCode < 300 || resp.Header.Get(healthHeader) != "" {
		return resp, nil
	}
	defer resp.Body.Close()
	e := &Error{Code: resp.StatusCode}
	if json.NewDecoder(io.LimitReader(resp.Body, 64<<10)).Decode(e) != nil || e.Message == "" {
		e.Message = resp.Status
	}
	return nil, e
}
