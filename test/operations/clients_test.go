//go:build cyrus || sim

package operations

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
)

// client speaks each protocol to one frontend or Cyrus server. It is not safe for concurrent use.
type client struct {
	site     *site
	ctx      context.Context   // its end closes the connections
	addrs    map[string]string // by service
	direct   bool              // Cyrus knows only the administrator's password
	sessions map[string]*imapline.Conn

	coordinator string // for murderctl
}

func (s *site) clientAt(ctx context.Context, frontend string) *client {
	c := &client{site: s, ctx: ctx, addrs: map[string]string{}, sessions: map[string]*imapline.Conn{},
		coordinator: "c" + frontend[1:]} // in its zone
	for _, service := range []string{"imap", "pop3", "sieve", "dav"} {
		c.addrs[service] = s.cluster.Addr(frontend, service)
	}
	return c
}

func (s *site) clientOf(ctx context.Context, n *server) *client {
	return &client{site: s, ctx: ctx, direct: true, sessions: map[string]*imapline.Conn{},
		addrs: map[string]string{"imap": n.addr(cyrus.IMAPPort), "sieve": n.addr(cyrus.SievePort), "dav": n.addr(cyrus.HTTPPort)}}
}

func (c *client) dial(service string) (net.Conn, error) {
	conn, err := c.site.platform.dial(c.addrs[service])
	if err != nil {
		return nil, err
	}
	context.AfterFunc(c.ctx, func() { conn.Close() })
	return conn, conn.SetDeadline(time.Now().Add(imapline.Timeout))
}

// plain returns the response for SASL's PLAIN.
func (c *client) plain(user string) string {
	credentials := "\x00" + user + "\x00" + password
	if c.direct {
		credentials = user + "\x00cyrus\x00" + password
	}
	return base64.StdEncoding.EncodeToString([]byte(credentials))
}

// imap runs commands until one fails, and returns the last reply. The user "cyrus" is the administrator.
func (c *client) imap(user string, commands ...string) (reply imapline.Reply, err error) {
	if c.sessions[user] == nil {
		if c.sessions[user], err = c.loginIMAP(user); err != nil {
			return reply, fmt.Errorf("logging in as %s: %s", user, err.Error()) // not the refusal of a command
		}
	}

	for _, command := range commands {
		if reply, err = c.sessions[user].OK("%s", command); err != nil {
			break
		}
	}
	if err != nil && !isRefusal(err, "") {
		c.sessions[user].Close()
		delete(c.sessions, user)
	}
	return reply, err
}

func (c *client) loginIMAP(user string) (conn *imapline.Conn, err error) {
	switch {
	case user == "cyrus":
		conn, err = c.site.login(c.addrs["imap"], user)
	case c.direct:
		conn, err = c.site.account(user).Login(c.addrs["imap"])
	default:
		conn, err = c.site.login(c.addrs["imap"], c.site.address(user))
	}
	if err == nil {
		context.AfterFunc(c.ctx, func() { conn.Close() })
	}
	return conn, err
}

// isRefusal reports whether err is IMAP's NO with a text.
func isRefusal(err error, text string) bool {
	var refusal *imapline.RefusedError
	return errors.As(err, &refusal) && strings.Contains(refusal.Text, text)
}

// dialogue is a session of POP3 or ManageSieve.
type dialogue struct {
	net.Conn
	lines *bufio.Scanner
	err   error // the first
}

func (c *client) open(service string) (*dialogue, error) {
	conn, err := c.dial(service)
	if err != nil {
		return nil, err
	}
	return &dialogue{Conn: conn, lines: bufio.NewScanner(conn)}, nil
}

// ask sends a command, if any, and returns the lines before the first that begins with end.
func (d *dialogue) ask(command, end string) (lines []string) {
	if d.err == nil && command != "" {
		_, d.err = io.WriteString(d, command+"\r\n")
	}

	for d.err == nil {
		more := d.lines.Scan()
		switch line := d.lines.Text(); {
		case !more || strings.HasPrefix(line, "-ERR") || strings.HasPrefix(line, "NO") || strings.HasPrefix(line, "BYE"):
			d.err = fmt.Errorf("%.12s: %q, %v", command, line, fmt.Sprint(d.lines.Err()))
		case strings.HasPrefix(line, end):
			return lines
		default:
			lines = append(lines, line)
		}
	}
	return nil
}

// sieve returns the data of a command.
func (c *client) sieve(user, command string) (string, error) {
	d, err := c.open("sieve")
	if err != nil {
		return "", err
	}
	defer d.Close()

	d.ask("", "OK")
	d.ask(fmt.Sprintf(`AUTHENTICATE "PLAIN" %q`, c.plain(c.site.address(user))), "OK")
	lines := d.ask(command, "OK")
	fmt.Fprint(d, "LOGOUT\r\n") // timsieved crashes without it
	return strings.Join(lines, "\n"), d.err
}

// popDelete removes the message with an IMAP UID from the inbox.
func (c *client) popDelete(user, uid string) error {
	d, err := c.open("pop3")
	if err != nil {
		return err
	}
	defer d.Close()

	for _, command := range []string{"", "USER " + c.site.address(user), "PASS " + password} {
		d.ask(command, "+OK")
	}
	for _, line := range d.ask("UIDL", ".") {
		if number, id, _ := strings.Cut(line, " "); strings.HasSuffix(id, "."+uid) { // Cyrus: pop3d.c, uidl_msg
			d.ask("DELE "+number, "+OK")
			d.ask("QUIT", "+OK")
			return d.err
		}
	}
	return errors.Join(d.err, errors.New("UIDL lacks "+uid))
}

var errNotFound = errors.New("404 Not Found")

// dav sends a request for a path below a user's calendars.
func (c *client) dav(user, method, path, body string) (string, error) {
	req, err := http.NewRequestWithContext(c.ctx, method, "http://"+c.addrs["dav"]+"/dav/calendars/user/"+user+"/"+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Depth", "0")
	if body != "" {
		req.Header.Set("Content-Type", "text/calendar")
	}
	req.SetBasicAuth(user, password)
	if c.direct {
		req.SetBasicAuth("cyrus", password)
		req.Header.Set("Authorize-As", user)
	}

	res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: imapline.Timeout}).Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()

	text, err := io.ReadAll(res.Body)
	switch {
	case res.StatusCode == http.StatusNotFound:
		return "", errNotFound
	case res.StatusCode/100 != 2:
		return "", fmt.Errorf("%s %s: %s", method, path, res.Status)
	}
	return string(text), err
}
