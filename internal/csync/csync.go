// Package csync speaks Cyrus's replication protocol up to the end of the login, as a server and as a client. What follows
// the login is left to the caller, which can follow it with a Scanner, and add to it with an Uploader.
//
// The protocol has no specification. Cyrus: sync_server.c, dobanner and cmdloop, and csync_protocol in sync_support.c.
package csync

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"strings"
)

// DefaultPort is the port of the csync service.
const DefaultPort = 2005

// maxLine limits a line before the login. No password mechanism needs more.
const maxLine = 4096

var errLongLine = errors.New("line too long")

// Conn is a connection after the login.
type Conn struct {
	net.Conn
	in *bufio.Reader
}

func newConn(c net.Conn) *Conn { return &Conn{c, bufio.NewReaderSize(c, maxLine)} }

// Read includes what arrived together with the last line of the login.
func (c *Conn) Read(p []byte) (int, error) { return c.in.Read(p) }

func (c *Conn) readLine() (string, error) {
	line, err := c.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		return "", errLongLine
	}
	return strings.TrimRight(string(line), "\r\n"), err
}

func (c *Conn) writeLine(line string) error {
	_, err := c.Write([]byte(line + "\r\n"))
	return err
}

func (c *Conn) exchange(line string) (string, error) {
	if err := c.writeLine(line); err != nil {
		return "", err
	}
	return c.readLine()
}

// Text makes a message safe for a response: one line, which announces no literal.
func Text(message string) string {
	return strings.ReplaceAll(strings.Join(strings.Fields(message), " "), "}", ")")
}

// decode reads a SASL message. "=" is an empty initial response.
func decode(text string) ([]byte, error) {
	if text == "=" {
		return []byte{}, nil
	}
	data, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("invalid base64: %w", err)
	}
	return data, nil
}

func encode(data []byte) string { return base64.StdEncoding.EncodeToString(data) }
