package listen

import (
	"log/slog"
	"net"
	"slices"
)

// OnlyUsers returns a listener on a unix socket that closes the connections of everybody but these users, whatever
// the mode of the file says. Other connections it does not touch.
func OnlyUsers(ln net.Listener, uids []uint32, log *slog.Logger) net.Listener {
	return &filter{ln, func(conn net.Conn) bool {
		unix, ok := conn.(*net.UnixConn)
		if !ok {
			return true
		}
		uid, err := peerUID(unix)
		if err == nil && slices.Contains(uids, uid) {
			return true
		}
		log.Warn("unix socket: user may not connect", "socket", ln.Addr().String(), "uid", uid, "err", err)
		return false
	}}
}

// filter closes the connections that it does not admit.
type filter struct {
	net.Listener
	admit func(net.Conn) bool
}

func (l *filter) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || l.admit(conn) {
			return conn, err
		}
		conn.Close()
	}
}
