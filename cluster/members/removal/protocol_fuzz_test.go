package removal

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
	"murder/fsm"
	"murder/test/kit/seed"
)

// newClusterPort returns the port of the only coordinator of a new cluster.
func newClusterPort(t testing.TB) *transport.Port {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	self, dir := identity.Member{Cluster: "site", Node: "c1", Role: identity.Coordinator}, t.TempDir()
	ca, err := identity.NewAuthority(self.Cluster, time.Now())
	check(err)
	key, keyPEM, err := identity.NewNodeKey()
	check(err)
	cert, err := ca.Issue(key.Public(), self, time.Now())
	check(err)
	check(os.WriteFile(filepath.Join(dir, identity.CAFile), identity.EncodeCertificates(ca.Certificate()), 0o600))
	check(os.WriteFile(filepath.Join(dir, identity.CertFile), identity.JoinPair(cert, keyPEM), 0o600))
	keys, err := identity.ReadKeys(dir, self, time.Now)
	check(err)

	port := new(transport.Port)
	port.Keys.Store(keys)
	return port
}

// serveOnce handles one connection with a port's keys, and returns the address for it.
func serveOnce(t *testing.T, port *transport.Port, handle func(*tls.Conn)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })

	go func() {
		raw, err := l.Accept()
		if err != nil {
			return
		}
		conn := tls.Server(raw, port.Keys.Load().ServerConfig(&tls.ClientHelloInfo{}, 0))
		defer conn.Close()
		if conn.Handshake() == nil {
			handle(conn)
		}
		conn.CloseWrite()
		io.Copy(io.Discard, conn) // unread bytes would reset the connection
	}()
	return l.Addr().String()
}

func FuzzResponse(f *testing.F) {
	const valid = `{"verdict":"removed","successions":[{"former":"MAA=","next":"MAA=","signature":""},null]}`
	own, stranger := newClusterPort(f), newClusterPort(f)
	seed.Corpus(f, 20, `{}[]":,`, valid, `{"verdict":"member"}`)
	f.Add([]byte(strings.Repeat(" ", maxMessage) + valid))

	f.Fuzz(func(t *testing.T, data []byte) {
		from := func(port *transport.Port) verdict {
			return ask(t.Context(), own, serveOnce(t, port, func(c *tls.Conn) { c.Write(data) }), request{})
		}
		if got := from(stranger); got != undecided {
			t.Errorf("a stranger's verdict %q counts", got)
		}
		if got := from(own); got != removed && string(data) == valid || got != undecided && !hasMessage[response](data) {
			t.Errorf("a coordinator's response is read as %q", got)
		}
	})
}

// No request makes a coordinator without a quorum or a map give a verdict.
func FuzzRequest(f *testing.F) {
	port := newClusterPort(f)
	h := &service.Host{Role: identity.Coordinator, Port: port, State: fsm.New().View, Member: func() bool { return true },
		Barrier: func(context.Context) (uint64, error) { return 0, errors.New("no quorum") }}
	seed.Corpus(f, 20, `{}":,-9`, `{"registered":7,"suspended":true,"saved":true}`, "{}")
	f.Add([]byte(strings.Repeat(" ", maxMessage) + "{}"))

	f.Fuzz(func(t *testing.T, data []byte) {
		addr := serveOnce(t, port, func(c *tls.Conn) { Serve(t.Context(), h, c) })
		conn, err := tls.Dial("tcp", addr, port.Keys.Load().ClientConfig(identity.ProtocolRemoval, ""))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Write(data)
		conn.CloseWrite()

		var resp response
		err = json.NewDecoder(conn).Decode(&resp)
		if (err == nil) != hasMessage[request](data) || resp.Verdict != undecided {
			t.Errorf("got %+v, %v", resp, err)
		}
	})
}

func hasMessage[T request | response](data []byte) bool {
	return json.NewDecoder(bytes.NewReader(data[:min(len(data), maxMessage)])).Decode(new(T)) == nil
}
