//go:build cyrus

package signon

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// talk is a session of one of the three protocols before the login, which all have SASL in words of their own.
type talk struct {
	t        testing.TB
	protocol string
	conn     net.Conn
	lines    *bufio.Scanner
}

func (r *rig) talk(protocol string) *talk { return r.talkFrom("", protocol) }

// talkFrom is talk by a load balancer (imap.proxies), which says where the client is; "" is without one.
func (r *rig) talkFrom(peer, protocol string) *talk {
	r.t.Helper()
	conn, err := net.Dial("tcp", r.Addr("f1", protocol))
	if err != nil {
		r.t.Fatal(err)
	}
	conn.SetDeadline(time.Now().Add(time.Minute))
	if peer != "" {
		fmt.Fprintf(conn, "PROXY TCP4 %s 192.0.2.1 4000 143\r\n", peer)
	}
	c := &talk{r.t, protocol, conn, bufio.NewScanner(conn)}
	c.until("* OK", "+OK", "OK", "220 ")
	return c
}

// secure begins TLS, as the holder of a certificate.
func (c *talk) secure(cert tls.Certificate) {
	c.t.Helper()
	c.say("s STARTTLS")
	c.until("s OK")
	c.conn = tls.Client(c.conn, &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true}) // nobody asks who the frontend is
	c.lines = bufio.NewScanner(c.conn)
}

func (c *talk) say(format string, args ...any) { fmt.Fprintf(c.conn, format+"\r\n", args...) }

// until reads up to the line that begins with one of the prefixes.
func (c *talk) until(prefixes ...string) string {
	c.t.Helper()
	for c.lines.Scan() {
		for _, p := range prefixes {
			if strings.HasPrefix(c.lines.Text(), p) {
				return c.lines.Text()
			}
		}
	}
	c.t.Fatalf("%s: the connection ended before any of %q", c.protocol, prefixes)
	return ""
}

// start begins an exchange; an empty response is none.
func (c *talk) start(mech, response string) {
	switch {
	case c.protocol == "sieve" && response == "":
		c.say("AUTHENTICATE %q", mech)
	case c.protocol == "sieve":
		c.say("AUTHENTICATE %q %q", mech, response)
	default:
		c.say("%s", strings.TrimSpace(map[string]string{"imap": "a AUTHENTICATE ", "pop3": "AUTH "}[c.protocol]+mech+" "+response))
	}
}

// challenge reads what the server asks.
func (c *talk) challenge() {
	c.t.Helper()
	if c.protocol != "sieve" {
		c.until("+")
		return
	}
	if strings.HasPrefix(c.until("{", `"`), "{") {
		c.lines.Scan()
	}
}

// outcome reads the end of a login: "OK", or why not, in one word for all protocols.
func (c *talk) outcome() string {
	c.t.Helper()
	line := c.until("a ", "+ ", "+OK", "-ERR", "OK", "NO", "BYE")
	if strings.HasPrefix(line, "+ ") { // a token's refusal, which the client must acknowledge
		c.say("AQ==")
		line = c.until("a ", "-ERR")
	}
	for part, word := range map[string]string{
		"a OK": "OK", "+OK": "OK", "AUTHENTICATIONFAILED": "refused", "Invalid login": "refused", "Authentication failed": "refused",
		"AUTHORIZATIONFAILED": "another", "Not authorized to act": "another", "UNAVAILABLE": "unavailable", "temporarily unavailable": "unavailable",
	} {
		if strings.Contains(line, part) {
			return word
		}
	}
	if strings.HasPrefix(line, "OK") {
		return "OK"
	}
	return line
}

// sasl logs in by a mechanism with one response, at once or when it is asked for.
func (r *rig) sasl(protocol, mech, response string, atOnce bool) string {
	r.t.Helper()
	c := r.talk(protocol)
	defer c.conn.Close()
	response = b64(response)
	if atOnce {
		c.start(mech, response)
		return c.outcome()
	}
	c.start(mech, "")
	c.challenge()
	if protocol == "sieve" {
		response = `"` + response + `"`
	}
	c.say("%s", response)
	return c.outcome()
}

// password logs in by name and password without SASL, where the protocol has that.
func (r *rig) password(protocol, user, password string) string {
	r.t.Helper()
	if protocol == "sieve" {
		return r.sasl(protocol, "PLAIN", "\x00"+user+"\x00"+password, true)
	}
	c := r.talk(protocol)
	defer c.conn.Close()
	if protocol == "imap" {
		c.say("a LOGIN %q %q", user, password)
		return c.outcome()
	}
	c.say("USER %s", user)
	c.until("+OK")
	c.say("PASS %s", password)
	return c.outcome()
}

func b64(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

func xoauth2(user, token string) string {
	return "user=" + user + "\x01auth=Bearer " + token + "\x01\x01"
}

func bearer(user, token string) string {
	return "n,a=" + user + ",\x01host=x\x01port=143\x01auth=Bearer " + token + "\x01\x01"
}
