package listen

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"testing"
	"time"
)

func TestLimitHTTP(t *testing.T) {
	for network, addr := range map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(t.TempDir(), "s")} {
		ln, err := net.Listen(network, addr)
		if err != nil {
			t.Fatal(err)
		}
		started, finish := make(chan error), make(chan struct{})
		srv := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			var err error
			if r.URL.Path == "/private" && network == "tcp" {
				err = Protect(r.Context())
			}
			started <- err
			<-finish
		})}
		LimitHTTP(srv, 2, quiet)
		go srv.Serve(ln)
		defer srv.Close()

		dial := func() net.Conn {
			conn, err := net.Dial(network, ln.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { conn.Close() })
			conn.SetDeadline(time.Now().Add(time.Minute))
			return conn
		}
		request := func(path string) net.Conn {
			conn := dial()
			io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r\n")
			if err := <-started; err != nil {
				t.Fatal(err)
			}
			return conn
		}

		first, closed := request("/private"), []net.Conn{dial()}
		if network == "tcp" {
			closed = append(closed, request("/public"))
		}
		second := request("/private")
		for i, conn := range append(closed, dial()) {
			if _, err := conn.Read(make([]byte, 1)); !disconnected(err) {
				t.Errorf("%s: connection %d without a login: %v", network, i, err)
			}
		}

		close(finish)
		for _, conn := range []net.Conn{first, second} {
			if line, err := bufio.NewReader(conn).ReadString('\n'); line != "HTTP/1.1 200 OK\r\n" {
				t.Errorf("%s: an authenticated request got %q, %v", network, line, err)
			}
		}
	}
}
