package listen

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
)

// LimitHTTP keeps a server at total connections, by adding to its ConnContext and ConnState. A connection can be evicted
// except during an authenticated request: one on a unix socket, or one for whose context Protect was called. There is no
// grace, because idle clients on the same host must not fail a health check.
func LimitHTTP(srv *http.Server, total int, log *slog.Logger) {
	slots := NewSlots(Limits{Total: total}, log)
	var byConn sync.Map // of *Slot
	connContext, connState := srv.ConnContext, srv.ConnState

	srv.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		if connContext != nil {
			ctx = connContext(ctx, conn)
		}
		slot, err := slots.Acquire(AddrPort(conn.RemoteAddr()).Addr(), func() { closeSocket(conn) })
		if err != nil {
			closeSocket(conn)
			return ctx
		}
		byConn.Store(conn, slot)
		return WithSlot(ctx, slot)
	}

	srv.ConnState = func(conn net.Conn, state http.ConnState) {
		value, _ := byConn.Load(conn)
		slot, _ := value.(*Slot)
		_, unix := conn.(*net.UnixConn)
		switch {
		case state == http.StateActive && unix:
			_ = slot.Protect() // if it is too late, the request's context is canceled
		case state == http.StateActive, state == http.StateIdle:
			slot.Reset()
		case state == http.StateClosed, state == http.StateHijacked:
			byConn.Delete(conn)
			slot.Release()
		}

		if connState != nil {
			connState(conn, state)
		}
	}
}

// closeSocket skips TLS's closing alert, which would wait for a client that does not read.
func closeSocket(conn net.Conn) {
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	conn.Close()
}
