package relay

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/listen"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func listenOnLoopback(t *testing.T) net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	t.Cleanup(func() { ln.Close() })
	return ln
}

// newService is on a node whose cluster has coordinators c1, c2 and so on, with relays at the addresses.
func newService(t *testing.T, addresses ...string) *Service {
	m := fsm.New()
	for i, address := range addresses {
		node := fsm.Node{ID: fmt.Sprint("c", i+1), Role: fsm.RoleCoordinator, State: fsm.NodeActive, MinCluster: 1, MaxCluster: fsm.Version5,
			Address: address, Services: map[string]string{"csync": address}}
		_, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: fsm.RegisterNode{Node: node}}}))
		noError(t, err)
	}
	return &Service{sessions: map[*session]struct{}{}, routing: routing{routes: map[relayAddress]*route{}},
		host: &service.Host{ID: "a1", Log: slog.New(slog.DiscardHandler), State: m.View, Go: func(task func(context.Context)) { go task(t.Context()) }}}
}

// greeter is a relay up to the login.
type greeter struct {
	net.Listener
	hung, degraded atomic.Bool
}

func startGreeter(t *testing.T, name string) *greeter {
	g := &greeter{Listener: listenOnLoopback(t)}
	server := csync.Server{Name: name, Degraded: func(agent string) bool { return agent == "a1" && g.degraded.Load() }}
	go func() {
		for {
			conn, err := g.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { conn.Close() })
			if !g.hung.Load() {
				go func() { _, _ = server.Accept(t.Context(), conn) }()
			}
		}
	}()
	return g
}

func TestAgentChoosesARelayThatWorks(t *testing.T) {
	t.Parallel()
	c1, c2 := startGreeter(t, "c1"), startGreeter(t, "c2")
	f, ln := newService(t, c1.Addr().String(), c2.Addr().String()).NewForwarder(10), listenOnLoopback(t)
	go func() { _ = f.Serve(ln) }()
	connect := func(want string) net.Conn {
		t.Helper()
		conn, err := net.Dial("tcp", ln.Addr().String())
		noError(t, err)
		t.Cleanup(func() { conn.Close() })
		noError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
		fmt.Fprint(conn, "EXIT\r\n")

		got := ""
		for lines := bufio.NewScanner(conn); lines.Scan() && lines.Text() != "OK Finished"; {
			got = strings.TrimPrefix(strings.TrimSuffix(lines.Text(), " murder replication relay"), "* OK ")
		}
		if got != want {
			t.Fatalf("connected to %q, want %q", got, want)
		}
		return conn
	}

	c2.hung.Store(true)
	open := connect("c1")

	c1.hung.Store(true)
	c2.hung.Store(false)
	_, err := io.ReadAll(open) // until the agent closes it
	noError(t, err)
	connect("c2")

	c1.hung.Store(false)
	c2.degraded.Store(true)
	connect("c1")

	c1.Close()
	connect("c2")
	c2.Close()
	connect("")
	noError(t, f.Shutdown(t.Context()))
}

func TestIdleConnectionsAreEvicted(t *testing.T) {
	s := newService(t, startGreeter(t, "c1").Addr().String())
	agent, relay := s.NewForwarder(1), s.NewServer(csync.Server{Name: "c1"}, 1)
	noGrace := listen.Limits{Total: 1}
	agent.gate.Limit, relay.gate.Limit = listen.NewSlots(noGrace, s.host.Log), listen.NewSlots(noGrace, s.host.Log)

	for _, serve := range []func(net.Listener) error{agent.Serve, relay.Serve} {
		ln := listenOnLoopback(t)
		go serve(ln)
		greeted := func() net.Conn {
			conn, err := net.Dial("tcp", ln.Addr().String())
			noError(t, err)
			t.Cleanup(func() { conn.Close() })
			noError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
			for in, line := bufio.NewReader(conn), ""; !strings.HasPrefix(line, "* OK"); {
				line, err = in.ReadString('\n')
				noError(t, err)
			}
			return conn
		}

		idle := greeted()
		greeted()
		_, err := io.ReadAll(idle)
		noError(t, err)
	}
}

// A coordinator that wakes up must not pass on what it received before it hung, although it gets a new lease at once.
func TestSessionsEndWithTheirLease(t *testing.T) {
	s := newService(t)
	var barrier error
	s.host.Barrier = func(context.Context) (uint64, error) { return 0, barrier }
	noError(t, s.renew(t.Context()))
	socket, _ := net.Pipe()
	c := newSession(s, socket)
	s.sessions[c] = struct{}{}

	noLeader := errors.New("no leader")
	for _, step := range []struct {
		left           time.Duration
		barrier        error
		cut, listening bool
	}{{time.Hour, noLeader, false, true}, {0, nil, true, true}, {0, noLeader, true, false}, {0, nil, true, true}} {
		barrier = step.barrier
		s.lease.until.Store(new(time.Now().Add(step.left)))
		err := s.renew(t.Context())
		if cut := c.ctx.Err() != nil; !errors.Is(err, barrier) || cut != step.cut || s.Listening() != step.listening {
			t.Errorf("%+v: %v, cut %t, listening %t", step, err, cut, s.Listening())
		}
	}
}

func TestNoWriteWithoutALease(t *testing.T) {
	s := newService(t)
	socket, _ := net.Pipe()
	out := transfer{session: newSession(s, socket)}
	for _, left := range []time.Duration{0, time.Hour} { // a later lease does not cover the session
		s.lease.until.Store(new(time.Now().Add(left)))
		if _, err := out.Write([]byte("APPLY UNUSER kim\r\n")); !errors.Is(err, errNoLease) {
			t.Errorf("with %v left: got %v", left, err)
		}
	}
}
