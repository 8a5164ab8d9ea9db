package csync

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
)

// An agent names itself before it passes a connection on to Cyrus. It uses NOOP, which relays of every release accept.
// The name is not authenticated, so it grants nothing.
const (
	agentPrefix   = "agent "
	degradedReply = "OK degraded"
	maxAgentName  = 255
)

// ErrBusy means that a relay runs, but is at its connection limit.
var ErrBusy = errors.New("too many connections")

// Busy is a relay's greeting at its connection limit.
const Busy = "* BYE Too many connections\r\n"

// Relay is an agent's connection to a relay, ready for Cyrus's first command.
type Relay struct {
	net.Conn
	Greeting string // for Cyrus
	Degraded bool   // it has recently failed to reach the replica for this agent
}

// OpenRelay reads a relay's greeting, and names the agent. If that fails, it closes conn.
func OpenRelay(ctx context.Context, conn net.Conn, agent string) (*Relay, error) {
	r := &Relay{Conn: conn}

	stop := context.AfterFunc(ctx, func() { conn.Close() })
	err := r.introduce(newConn(conn), agent)
	inTime := stop()
	if !inTime {
		err = errors.New("it accepts connections, but does not respond")
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("%s: %w", conn.RemoteAddr(), err)
	}
	return r, nil
}

func (r *Relay) introduce(c *Conn, agent string) error {
	for range maxReplies {
		line, err := c.readLine()
		r.Greeting += line + "\r\n"
		switch {
		case err != nil:
			return fmt.Errorf("reading the greeting: %w", err)
		case r.Greeting == Busy:
			return ErrBusy
		case !strings.HasPrefix(line, "* OK "):
			continue
		case !strings.HasSuffix(line, relayBanner): // a sync_server at that address would not be fenced
			return fmt.Errorf("not a replication relay: it greets with %.100q", line)
		}

		reply, err := c.exchange("NOOP " + agentPrefix + agent)
		r.Degraded = reply == degradedReply
		return err
	}
	return errors.New("the greeting does not end")
}

// noop returns the agent that a NOOP names, if any, and the response.
func (s *Server) noop(args string) (agent, reply string) {
	agent, named := strings.CutPrefix(args, agentPrefix)
	switch {
	case !named || len(agent) > maxAgentName:
		agent = ""
	case s.Degraded != nil && s.Degraded(agent):
		return agent, degradedReply
	}
	return agent, "OK Noop completed"
}
