package backend

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
)

// maxProbeBytes limits what a probe reads.
const maxProbeBytes = 64 << 10

// goodbye is a protocol's shortest dialogue: the greeting, a command that ends the session, and its response. A response
// ends with the first line that has one of the prefixes; greeted and done begin the positive ones.
type goodbye struct {
	greeted, command, done string
	negative               []string
}

var goodbyes = [services]goodbye{
	IMAP:  {"* OK", "p LOGOUT", "p OK", []string{"p "}},
	LMTP:  {"220 ", "QUIT", "221", []string{"4", "5"}},
	POP3:  {"+OK", "QUIT", "+OK", []string{"-ERR"}},
	Sieve: {"OK", "LOGOUT", "OK", []string{"NO", "BYE"}},
	NNTP:  {"20", "QUIT", "205", []string{"4", "5"}},
	HTTP:  {greeted: "HTTP/"},
}

func (g goodbye) run(conn net.Conn, in *bufio.Reader) error {
	if err := g.expect(in, g.greeted); err != nil || g.command == "" {
		return err
	}
	if _, err := io.WriteString(conn, g.command+"\r\n"); err != nil {
		return err
	}
	return g.expect(in, g.done)
}

// expect reads up to the end of a response, and returns an error unless that is positive.
func (g goodbye) expect(in *bufio.Reader, positive string) error {
	var last string
	for {
		line, err := in.ReadString('\n')
		switch line = strings.TrimSpace(line); {
		case err != nil && strings.HasPrefix(last, "* BYE"):
			return fmt.Errorf("it turns clients away: %.200q", last)
		case err != nil:
			return err
		case strings.HasPrefix(line+" ", positive):
			return nil
		}
		for _, prefix := range g.negative {
			if strings.HasPrefix(line, prefix) {
				return fmt.Errorf("it turns clients away: %.200q", line)
			}
		}
		if !strings.HasPrefix(last, "* BYE") {
			last = line
		}
	}
}
