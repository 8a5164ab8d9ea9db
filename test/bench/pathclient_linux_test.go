package bench

import (
	"bufio"
	"bytes"
	"compress/flate"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// pathClient speaks the line-based protocols. Unlike imapline, it can start TLS and compression, and keeps no response, so it
// adds little to the times. Any unexpected response fails the row.
type pathClient struct {
	net.Conn
	site     *pathSite
	peer     string
	r        *bufio.Reader
	deflater *flate.Writer
	tag      int
}

func (s *pathSite) dial(at side) *pathClient {
	nc, err := net.Dial("tcp", at.addr)
	s.check(err)
	s.check(nc.SetDeadline(time.Now().Add(pathPatience)))
	return &pathClient{Conn: nc, site: s, peer: at.name, r: bufio.NewReaderSize(nc, 64<<10)}
}

// dialTLS also reads a greeting.
func (s *pathSite) dialTLS(at side, greeting string) *pathClient {
	c := s.dial(at)
	c.startTLS()
	c.expect(greeting)
	return c
}

func (c *pathClient) startTLS() {
	c.Conn = tls.Client(c.Conn, c.site.tls)
	c.r.Reset(c.Conn)
}

func (c *pathClient) check(err error) {
	if err != nil {
		c.site.Fatalf("%s: %v", c.peer, err)
	}
}

// send writes lines in one piece.
func (c *pathClient) send(lines ...string) {
	text := strings.Join(lines, "\r\n") + "\r\n"
	if c.deflater == nil {
		_, err := io.WriteString(c.Conn, text)
		c.check(err)
		return
	}
	_, err := io.WriteString(c.deflater, text)
	c.check(err)
	c.check(c.deflater.Flush())
}

func (c *pathClient) line() string {
	line, err := c.r.ReadString('\n')
	c.check(err)
	return strings.TrimSuffix(line, "\r\n")
}

func (c *pathClient) expect(prefix string) {
	if line := c.line(); !strings.HasPrefix(line, prefix) {
		c.site.Fatalf("%s: got %q, want %q", c.peer, line, prefix)
	}
}

// response returns the start of an IMAP or ManageSieve response, and skips its literals.
func (c *pathClient) response() string {
	first := c.line()
	for line := first; strings.HasSuffix(line, "}"); line = c.line() {
		size, err := strconv.Atoi(line[strings.LastIndexByte(line, '{')+1 : len(line)-1])
		c.check(err)
		_, err = c.r.Discard(size)
		c.check(err)
	}
	return first
}

func (c *pathClient) tagged(command string) string {
	c.tag++
	return fmt.Sprint("t", c.tag, " ", command)
}

// finish reads the responses to the last IMAP commands, which must succeed, and counts the untagged ones of a kind.
func (c *pathClient) finish(commands int, kind string) (count int) {
	for commands > 0 {
		line := c.response()
		tag, rest, _ := strings.Cut(line, " ")
		switch {
		case tag != "*" && strings.HasPrefix(rest, "OK"):
			commands--
		case tag != "*", strings.HasPrefix(rest, "NO "), strings.HasPrefix(rest, "BAD "):
			c.site.Fatalf("%s: %s", c.peer, line)
		case strings.HasPrefix(strings.TrimLeft(rest, "0123456789 "), kind):
			count++
		}
	}
	return count
}

// do sends IMAP commands one after the other.
func (c *pathClient) do(commands ...string) {
	for _, command := range commands {
		c.send(c.tagged(command))
		c.finish(1, "")
	}
}

// want sends IMAP commands in one piece. Together they must have count untagged responses of a kind.
func (c *pathClient) want(count int, kind string, commands ...string) {
	lines := make([]string, len(commands))
	for i, command := range commands {
		lines[i] = c.tagged(command)
	}
	c.send(lines...)
	if got := c.finish(len(commands), kind); got != count {
		c.site.Fatalf("%s: %s has %d %s responses, want %d", c.peer, commands[0], got, kind, count)
	}
}

// continued sends an IMAP command, and a line when the server asks for it.
func (c *pathClient) continued(command, line string) {
	c.send(c.tagged(command))
	for response := c.response(); !strings.HasPrefix(response, "+"); response = c.response() {
		if !strings.HasPrefix(response, "* ") {
			c.site.Fatalf("%s: %s", c.peer, response)
		}
	}
	c.send(line)
	c.finish(1, "")
}

// compress starts IMAP compression (RFC 4978).
func (c *pathClient) compress() {
	c.do("COMPRESS DEFLATE")
	c.r = bufio.NewReaderSize(flate.NewReader(c.r), 64<<10)
	var err error
	c.deflater, err = flate.NewWriter(c.Conn, flate.BestSpeed)
	c.check(err)
}

// multiline reads a POP3 response of several lines, and returns their number.
func (c *pathClient) multiline() (count int) {
	c.expect("+OK")
	for ; ; count++ {
		line, err := c.r.ReadSlice('\n')
		c.check(err)
		if bytes.Equal(line, []byte(".\r\n")) {
			return count
		}
	}
}

// sieve reads a ManageSieve response, which must be OK, and returns the number of items before that.
func (c *pathClient) sieve() (count int) {
	for line := c.response(); !strings.HasPrefix(line, "OK"); line = c.response() {
		if strings.HasPrefix(line, "NO") || strings.HasPrefix(line, "BYE") {
			c.site.Fatalf("%s: %s", c.peer, line)
		}
		count++
	}
	return count
}

// reply reads an LMTP reply, which must have a code.
func (c *pathClient) reply(code string) {
	line := c.line()
	for strings.HasPrefix(line, code+"-") {
		line = c.line()
	}
	if !strings.HasPrefix(line, code) {
		c.site.Fatalf("%s: got %q, want %s", c.peer, line, code)
	}
}
