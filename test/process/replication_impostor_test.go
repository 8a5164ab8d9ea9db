package process

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"murder/cluster/peer/identity"
	"murder/internal/csync"
	"murder/internal/tlsconf"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
	"murder/test/kit/safety"
)

// Cyrus logs in at whatever greets it, so the agent must pass on no greeting from a host that has taken a coordinator's address.
func TestAgentVerifiesTheRelay(t *testing.T) {
	t.Parallel()
	own, err := loopback.Claim()
	succeed(t, err)
	t.Cleanup(func() { own.Release() })
	relay, clusterPort, agent := own.Host(1)+":2505", own.Host(1)+":7401", own.Host(99)+":2006"
	c := harness.Start(t, harness.Options{Net: own, Coordinators: 1, Args: setFlags(fmt.Sprintf("c1/replication.listen=[%q]", relay))})
	succeed(t, c.Join(t.Context(), "a1", "agent", own.Host(99), fmt.Sprintf("[mupdate]\nlisten = []\n[replication]\nlisten = [%q]\n", agent)))

	greeting := func() string {
		conn, err := net.Dial("tcp", agent)
		succeed(t, err)
		defer conn.Close()
		succeed(t, conn.SetDeadline(time.Now().Add(time.Minute)))
		fmt.Fprint(conn, "EXIT\r\n")
		text, _ := io.ReadAll(conn) // the agent may reset the connection
		return string(text)
	}
	await(t, t.Context(), "the relay greets", func() error {
		if got := greeting(); !strings.Contains(got, "murder replication relay") {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})

	succeed(t, c.Kill("c1"))
	cert, key, err := tlsconf.SelfSigned("c1")
	succeed(t, err)
	pair, err := tls.X509KeyPair(cert, key)
	succeed(t, err)
	plain, err := net.Listen("tcp", relay)
	succeed(t, err)
	secured, err := tls.Listen("tcp", clusterPort, &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{identity.ProtocolReplication}})
	succeed(t, err)
	for _, ln := range []net.Listener{plain, secured} {
		defer ln.Close()
		go func() {
			for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
				go func() {
					defer conn.Close()
					_, _ = (&csync.Server{Name: "impostor"}).Accept(t.Context(), conn)
				}()
			}
		}()
	}

	if got := greeting(); got != "" {
		t.Errorf(safety.Violation+"Cyrus would send its password after %q", got)
	}
}
