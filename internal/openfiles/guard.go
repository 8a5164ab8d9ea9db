package openfiles

import (
	"io"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Guard applies one budget to all listeners of a process. It is safe for concurrent use.
type Guard struct {
	budget  budget
	log     *slog.Logger
	refused *prometheus.CounterVec
	warned  atomic.Pointer[time.Time]
}

// NewGuard returns a guard for the protocols of demands.
func NewGuard(demands []Demand, log *slog.Logger, reg prometheus.Registerer) *Guard {
	g := &Guard{budget: budget{measure: measure}, log: log, refused: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "murder_open_files_refused_total", Help: "Clients that were refused because the node was near its limit on open files.",
	}, []string{"protocol"})}
	for _, d := range demands {
		g.budget.shares = append(g.budget.shares, &share{Demand: d})
		g.refused.WithLabelValues(d.Protocol)
	}
	g.warned.Store(new(time.Time))
	reg.MustRegister(g.refused)
	return g
}

// LastRefusal returns when a client was last refused, to within a minute; the zero time for never.
func (g *Guard) LastRefusal() time.Time { return *g.warned.Load() }

// Listener returns a listener that yields ln's connections unchanged while there are descriptors for them. Other clients
// are sent refusal and disconnected. protocol must be one of the guard's.
func (g *Guard) Listener(ln net.Listener, protocol, refusal string) net.Listener {
	i := slices.IndexFunc(g.budget.shares, func(s *share) bool { return s.Protocol == protocol })
	return &listener{Listener: ln, guard: g, share: g.budget.shares[i], refusal: refusal}
}

type listener struct {
	net.Listener
	guard   *Guard
	share   *share
	refusal string
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		socket, ok := conn.(syscall.Conn)
		if err != nil || !ok {
			return conn, err
		}
		admitted := l.admit(socket, conn.RemoteAddr())
		if admitted {
			return conn, nil
		}
		l.refuse(conn)
	}
}

func (l *listener) admit(socket syscall.Conn, from net.Addr) bool {
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	return l.guard.budget.admit(l.share, raw) || l.guard.budget.replace(l.share, raw, from)
}

// refuse does not wait for the client, so refused clients hold at most one descriptor per listener.
func (l *listener) refuse(conn net.Conn) {
	defer conn.Close()
	g := l.guard
	g.refused.WithLabelValues(l.share.Protocol).Inc()
	if last := g.warned.Load(); time.Since(*last) >= time.Minute && g.warned.CompareAndSwap(last, new(time.Now())) {
		g.log.Warn("refusing clients: the limit on open files is nearly reached", "protocol", l.share.Protocol, "limit", Limit(),
			"hint", "murderctl doctor")
	}
	conn.SetWriteDeadline(time.Now().Add(time.Second))
	_, _ = io.WriteString(conn, l.refusal) // the connection is closed either way
}
