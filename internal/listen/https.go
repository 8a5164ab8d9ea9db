package listen

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"strings"
)

// LogHTTPErrors sends a server's errors to log, and its failed handshakes through TLSFailures. It sets ErrorLog and ConnState.
func LogHTTPErrors(srv *http.Server, log *slog.Logger) {
	srv.ErrorLog = slog.NewLogLogger(withoutHandshakes{log.Handler()}, slog.LevelInfo)

	var failures TLSFailures
	srv.ConnState = func(conn net.Conn, state http.ConnState) {
		secured, ok := conn.(*tls.Conn)
		if !ok || state != http.StateClosed {
			return
		}

		// A second handshake only returns the result of the first.
		if err := Handshake(context.Background(), secured); err != nil {
			peer := AddrPort(conn.RemoteAddr())
			failures.Log(log.With("peer", peer.String()), peer.Addr(), nil, err)
		}
	}
}

// withoutHandshakes drops net/http's own line for each failed handshake.
type withoutHandshakes struct{ slog.Handler }

// Handle implements slog.Handler.
func (h withoutHandshakes) Handle(ctx context.Context, r slog.Record) error {
	if strings.HasPrefix(r.Message, "http: TLS handshake error") {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}
