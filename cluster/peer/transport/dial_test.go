package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/peer/identity"
	"murder/internal/network"
)

// Gossip may have heard of a copy of a node. The registered address wins as long as it answers, even if it is slower.
func TestDialPrefersRegisteredAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ca, err := identity.NewAuthority("cluster", time.Now())
		if err != nil {
			t.Fatal(err)
		}
		key, keyPEM, err := identity.NewNodeKey()
		if err != nil {
			t.Fatal(err)
		}
		certPEM, err := ca.Issue(key.Public(), identity.Member{Cluster: "cluster", Node: "c1", Role: identity.Coordinator}, time.Now())
		cert, pairErr := tls.X509KeyPair(certPEM, keyPEM)
		if err := errors.Join(err, pairErr); err != nil {
			t.Fatal(err)
		}
		for delay, want := range map[time.Duration]string{100 * time.Millisecond: "registered", time.Hour: "heard"} {
			p := &Port{network: &network.Network{DialFunc: func(ctx context.Context, addr string) (net.Conn, error) {
				if addr == "registered" {
					select {
					case <-time.After(delay):
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				}
				near, far := net.Pipe()
				go func() {
					config := &tls.Config{Certificates: []tls.Certificate{cert}, NextProtos: []string{addr}, SessionTicketsDisabled: true}
					_ = errors.Join(tls.Server(far, config).Handshake(), far.Close())
				}()
				return near, nil
			}}}
			conn, err := p.dialBoth(t.Context(), "registered", "heard", &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"registered", "heard"}})
			if err != nil {
				t.Fatal(err)
			}
			if got := conn.ConnectionState().NegotiatedProtocol; got != want {
				t.Errorf("with a delay of %s it connected to the %s address", delay, got)
			}
		}
	})
}
