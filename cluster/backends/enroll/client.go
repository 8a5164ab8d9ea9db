package enroll

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"murder/cluster/members/jointoken"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/internal/mbox"
)

const (
	dialTimeout = 5 * time.Second
	callTimeout = 35 * time.Second // a coordinator gives up first, and says why
	// batchBytes of names fit into a request even if JSON takes six bytes for each.
	batchBytes = 160 << 10
)

// Client talks to the coordinators in a backend token. It needs no running node.
type Client struct {
	Token jointoken.Token
	Nonce string // see jointoken.Proof

	last int // the address that responded last
}

// Preview returns what the site expects of the token's server.
func (c *Client) Preview(ctx context.Context) (Site, error) {
	return call(ctx, c, callPreview, request{})
}

// Compare looks up the host's mailboxes in the map. It reports how many remain before each request.
func (c *Client) Compare(ctx context.Context, names []mbox.Name, progress func(left int)) (total Comparison, err error) {
	for len(names) > 0 {
		progress(len(names))
		n := 0
		for size := 0; n < len(names) && size < batchBytes; n++ {
			size += len(names[n]) + 1
		}

		part, err := call(ctx, c, callCompare, request{Mailboxes: names[:n]})
		if err != nil {
			return total, err
		}
		total.add(part)
		names = names[n:]
	}
	return total, nil
}

// Register uses up the token. With the same Nonce it can be repeated until the token expires.
func (c *Client) Register(ctx context.Context, r Registration) (Secrets, error) {
	return call(ctx, c, callRegister, request{Registration: r})
}

func call[Out any](ctx context.Context, c *Client, m service.Method[request, Out], req request) (out Out, err error) {
	req.Proof = jointoken.Proof{ID: c.Token.ID, Secret: c.Token.Secret, Nonce: c.Nonce}
	addresses := c.Token.Addresses

	var failures []error
	for _, address := range slices.Concat(addresses[c.last:], addresses[:c.last]) {
		out, err = callOne[Out](ctx, c.Token, address, m.Name, req)
		failure, responded := errors.AsType[*outcome.Failure](err)
		if err == nil || responded && failure.Refused() {
			c.last = slices.Index(addresses, address)
			return out, err
		}
		failures = append(failures, fmt.Errorf("%s: %w", address, err))
	}
	return out, fmt.Errorf("no coordinator in the token has responded: check that this host can connect to their cluster ports; "+
		"after a key rotation, create a new token\n%s", errors.Join(failures...).Error())
}

func callOne[Out any](ctx context.Context, t jointoken.Token, address, name string, req request) (out Out, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: dialTimeout}, Config: identity.JoinConfig(t.Cluster, t.CAHash, t.Pins, time.Now)}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return out, err
	}
	return jointoken.Call[Out](ctx, conn.(*tls.Conn), name, req)
}
