package csync

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"murder/internal/mbox"
)

// This file has our additions to the protocol, which a backend's feeder (package feeder) and the relay use. A connection names
// its Role before the login. That of the feeder itself then carries lines of JSON: Orders from the relay, and Reports.

const (
	// MarkerUser has no mailboxes. Its subscriptions are markers, which must not overtake any change.
	MarkerUser = "murder-marker"

	// Heartbeat is the longest time between two Orders.
	Heartbeat = time.Second

	roleCommand = "ROLE"
	maxMessage  = 4 << 20
	// controlLimit is when a peer that sends or reads nothing has failed.
	controlLimit = 10 * time.Second
)

// ErrNoRoles means that a relay has an older release, or was not reached through an agent.
var ErrNoRoles = errors.New("the relay does not accept a feeder")

// RoleKind says what a connection is for. It is empty for Cyrus's own.
type RoleKind string

const (
	// RoleFeeder carries barriers.
	RoleFeeder RoleKind = "feeder"
	// RoleLane carries one batch after another. It sends the next command without waiting for the response to an upload or a RESTART.
	RoleLane RoleKind = "lane"
	// RoleRetry carries one batch that has failed before.
	RoleRetry RoleKind = "retry"
)

// Role is what a feeder's connection says about itself.
type Role struct {
	Kind  RoleKind
	Owner mbox.UserID // of a retry
}

func parseRole(args string) Role {
	kind, owner, _ := strings.Cut(args, " ")
	return Role{RoleKind(kind), mbox.UserID(owner)}
}

// Order is a heartbeat if it is empty.
type Order struct {
	// Start tells the feeder to take over the sync log. It keeps that until the connection ends.
	Start   bool     `json:"start,omitempty"`
	NonMail []string `json:"non_mail,omitempty"` // with Start; see mbox.Namespace

	// A barrier has an ID, and gets one Report within its Limit.
	ID     uint64        `json:"id,omitempty"`
	Limit  time.Duration `json:"limit,omitempty"`
	Stored []mbox.Stored `json:"stored,omitempty"`
	// UpTo, if set, is the Position of an earlier barrier. Later entries are not waited for.
	UpTo uint64 `json:"up_to,omitempty"`
}

// Report is the result of a barrier, if it has an ID.
type Report struct {
	Started bool `json:"started,omitempty"`
	// Dropped are changes that the replica has refused twice, and that Cyrus then has given up.
	Dropped []Request `json:"dropped,omitempty"`
	// Garbled means that the log had a line that is not an entry.
	Garbled bool `json:"garbled,omitempty"`
	// Blocked are the owners whose lanes seem to wait for a lock on the backend. It is repeated with each Heartbeat while that lasts.
	Blocked []mbox.UserID `json:"blocked,omitempty"`

	ID   uint64 `json:"id,omitempty"`
	Late bool   `json:"late,omitempty"`
	// Stalled are the owners that a late barrier waits for, if only a few are slow or fail.
	Stalled  []mbox.UserID `json:"stalled,omitempty"`
	Position uint64        `json:"position,omitempty"`
	// Appended follows a delivery. It has other mailboxes with earlier mail that is not confirmed, unless there are More.
	Appended []mbox.Name `json:"appended,omitempty"`
	More     bool        `json:"more,omitempty"`
}

// Control is one end of a feeder's own connection.
type Control[In, Out Order | Report] struct {
	conn *Conn
	in   *bufio.Scanner
}

// NewControl takes a connection after its login.
func NewControl[In, Out Order | Report](conn *Conn) *Control[In, Out] {
	in := bufio.NewScanner(conn)
	in.Buffer(nil, maxMessage)
	return &Control[In, Out]{conn, in}
}

// Send may be called concurrently.
func (c *Control[In, Out]) Send(message Out) error {
	c.conn.SetWriteDeadline(time.Now().Add(controlLimit))
	return json.NewEncoder(c.conn).Encode(message) // in one Write
}

// Receive fails if the peer has sent nothing for a while. The feeder responds to each heartbeat.
func (c *Control[In, Out]) Receive() (message In, _ error) {
	c.conn.SetReadDeadline(time.Now().Add(controlLimit))
	if !c.in.Scan() {
		return message, errors.Join(errors.New("the connection has ended"), c.in.Err())
	}
	err := json.Unmarshal(c.in.Bytes(), &message)
	return message, err
}

// DialAgent logs in to a relay through the agent on this host. The caller closes the connection.
func DialAgent(ctx context.Context, address string, role Role, name, password string) (*Conn, error) {
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}

	c := newConn(raw)
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	err = c.loginAs(role, name, password)
	inTime := stop()
	if !inTime {
		err = ctx.Err()
	}
	if err != nil {
		raw.Close()
		return nil, fmt.Errorf("logging in to the relay at %s: %w", address, err)
	}
	return c, nil
}

func (c *Conn) loginAs(role Role, name, password string) error {
	// The password and the mail are not encrypted before they reach the agent.
	local, remote := c.LocalAddr().(*net.TCPAddr), c.RemoteAddr().(*net.TCPAddr)
	if !remote.IP.IsLoopback() && !remote.IP.Equal(local.IP) {
		return ErrNoRoles
	}

	reply, err := c.exchange(roleCommand + " " + string(role.Kind) + " " + string(role.Owner))
	for lines := 0; err == nil && strings.HasPrefix(reply, "* ") && lines < maxReplies; lines++ { // the greeting
		reply, err = c.readLine()
	}
	if err != nil {
		return err
	}
	if !strings.HasPrefix(reply, "OK") {
		return ErrNoRoles
	}

	reply, err = c.exchange("AUTHENTICATE PLAIN " + encode([]byte("\x00"+name+"\x00"+password)))
	if err == nil && !strings.HasPrefix(reply, "OK") {
		return fmt.Errorf("it responds with %.200q", reply)
	}
	return err
}

// Noop tests the connection.
func (r *Replica) Noop() error {
	reply, err := r.exchange("NOOP")
	if err == nil && !strings.HasPrefix(reply, "OK") {
		return fmt.Errorf("sync_server responds with %.200q", reply)
	}
	return err
}
