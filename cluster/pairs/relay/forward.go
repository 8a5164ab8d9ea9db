package relay

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/listen"
	"murder/internal/sleep"
)

// Cyrus stays with the first address that accepts its connection (backend.c, backend_connect). So it connects to the agent on
// its own host, which chooses the coordinator. The agent verifies it, and then copies bytes: the login and
// fencing are the coordinator's.

const (
	// headStart is how long the relay in use has to greet before the others are tried too.
	headStart = 250 * time.Millisecond
	// greetLimit allows for one lost SYN.
	greetLimit = 2 * time.Second
	checkEvery = time.Second
	// abandonAfter exceeds leaseTime, so a coordinator that has hung for this long drops the commands that it still has.
	abandonAfter = leaseTime + time.Second
	// strandedAfter is when an agent reports that it reaches no relay. An election is shorter.
	strandedAfter = 10 * time.Second
)

// Forwarder passes the connections of an agent's Cyrus server to a relay that works.
type Forwarder struct {
	*Service
	gate listen.Gate[*forwarded]
}

// routing is an agent's knowledge of the relays.
type routing struct {
	mu      sync.Mutex
	current relayAddress            // that was chosen last
	routes  map[relayAddress]*route // those in use

	failure                   error // of the last connection
	firstFailure, lastFailure time.Time
}

// relayAddress is where an agent reaches a relay.
type relayAddress struct {
	addr string
	node string // whose cluster port addr is; "" for the replication port of release 0.6.0
}

// route is a relay that is checked while connections use it.
type route struct {
	ctx   context.Context // ends when it has failed, or is no longer used
	end   context.CancelFunc
	users int
}

// forwarded is one connection from Cyrus, which keeps an interrupted change in its sync log.
type forwarded struct{ cancel context.CancelFunc }

func (c *forwarded) Cut()   { c.cancel() }
func (c *forwarded) Drain() { c.cancel() }

// NewForwarder returns an agent's server for at most maxConnections at a time.
func (s *Service) NewForwarder(maxConnections int) *Forwarder {
	return &Forwarder{Service: s, gate: listen.Gate[*forwarded]{Limit: s.newSlots(maxConnections), Log: s.host.Log}}
}

// Serve accepts connections until Shutdown.
func (f *Forwarder) Serve(ln net.Listener) error { return f.gate.Serve(ln, f.forward) }

// Shutdown closes all connections.
func (f *Forwarder) Shutdown(ctx context.Context) error { return f.gate.Shutdown(ctx) }

func (f *Forwarder) forward(cyrus net.Conn) {
	defer cyrus.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	slot, leave, err := f.gate.Enter(listen.AddrPort(cyrus.RemoteAddr()).Addr(), &forwarded{cancel}, cancel)
	if err != nil {
		return
	}
	defer leave()

	chosen := f.choose(ctx)
	if chosen.err != nil && ctx.Err() != nil { // closed here, which says nothing about the relays
		return
	}
	f.recordChoice(chosen)
	if chosen.err != nil {
		return
	}
	r := f.use(chosen.address)
	defer f.release(r)
	defer context.AfterFunc(r.ctx, cancel)()

	var copies sync.WaitGroup
	pass := func(to io.Writer, from io.Reader) {
		_, _ = io.Copy(to, from) // both ends log why a connection has ended
		cancel()
	}
	copies.Go(func() {
		defer cancel()
		// TLS hides the login from the agent, so any input protects the connection. The relay ends it if no login follows.
		in := bufio.NewReader(cyrus)
		if _, err := in.Peek(1); err != nil {
			return
		}
		if err := slot.Protect(); err == nil {
			pass(chosen.relay.Conn, in)
		}
	})
	copies.Go(func() { pass(cyrus, io.MultiReader(strings.NewReader(chosen.relay.Greeting), chosen.relay.Conn)) })

	<-ctx.Done()
	abort(chosen.relay.Conn)
	cyrus.Close()
	copies.Wait()
}

type attempt struct {
	address relayAddress
	relay   *csync.Relay
	err     error
}

// choose returns the first relay that greets. It settles for a degraded one only if there is no other.
func (f *Forwarder) choose(ctx context.Context) attempt {
	addresses := relayAddresses(f.host.State())
	if len(addresses) == 0 {
		return attempt{err: errors.New("no coordinator has replication.listen")}
	}
	f.routing.mu.Lock()
	current := f.routing.current
	f.routing.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, greetLimit)
	defer cancel()
	ahead, startOthers := context.WithTimeout(ctx, headStart)
	defer startOthers()
	attempts := make(chan attempt, len(addresses))
	for _, address := range addresses {
		go func() {
			if current.addr != "" && address != current {
				<-ahead.Done()
			}
			relay, err := f.dialRelay(ctx, address)
			attempts <- attempt{address, relay, err}
		}()
	}

	var best attempt
	var failures []string
	for range addresses {
		a := <-attempts
		switch {
		case a.err != nil:
			failures = append(failures, a.err.Error())
		case best.relay == nil:
			best = a
		case best.relay.Degraded && !a.relay.Degraded:
			best.relay.Close()
			best = a
		default:
			a.relay.Close()
		}
		if best.relay != nil && !best.relay.Degraded {
			cancel()
		}
		startOthers()
	}

	if best.relay == nil {
		slices.Sort(failures)
		best.err = errors.New(strings.Join(failures, "; "))
	}
	return best
}

// relayAddresses returns an unverified replication port only for a coordinator whose record shows an older release. A failed
// connection must not lead there, because an impostor can cause one.
func relayAddresses(v *fsm.View) (list []relayAddress) {
	for _, n := range relays(v) {
		if n.MaxCluster >= fsm.Version8 {
			list = append(list, relayAddress{n.Address, n.ID})
			continue
		}

		// A relay that listens on all interfaces advertises its host name, which an agent may be unable to resolve.
		list = append(list, relayAddress{addr: n.Services["csync"]})
		name, port, _ := net.SplitHostPort(n.Services["csync"])
		host, _, err := net.SplitHostPort(n.Address)
		if err == nil && host != name && net.ParseIP(name) == nil {
			list = append(list, relayAddress{addr: net.JoinHostPort(host, port)})
		}
	}
	return list
}

func (f *Forwarder) dialRelay(ctx context.Context, address relayAddress) (_ *csync.Relay, err error) {
	var conn net.Conn
	if address.node == "" {
		conn, err = f.host.Network.Dial(ctx, net.Dialer{}, address.addr)
	} else {
		conn, err = f.host.Port.DialStream(ctx, address.node, address.addr)
	}
	if err != nil {
		return nil, err
	}
	return csync.OpenRelay(ctx, conn, f.host.ID)
}

func (f *Forwarder) recordChoice(a attempt) {
	r := &f.routing
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case a.err == nil:
		r.current = a.address
	case r.failure == nil:
		f.host.Log.Warn("no coordinator accepts replication", "err", a.err)
		r.firstFailure, r.lastFailure = time.Now(), time.Now()
	default:
		r.lastFailure = time.Now()
	}
	r.failure = a.err
}

func (f *Forwarder) use(address relayAddress) *route {
	f.routing.mu.Lock()
	defer f.routing.mu.Unlock()
	r := f.routing.routes[address]
	if r == nil || r.ctx.Err() != nil {
		r = &route{}
		r.ctx, r.end = context.WithCancel(context.Background())
		f.routing.routes[address] = r
		f.host.Go(func(context.Context) { f.watch(r, address) })
	}
	r.users++
	return r
}

func (f *Forwarder) release(r *route) {
	f.routing.mu.Lock()
	defer f.routing.mu.Unlock()
	r.users--
	if r.users == 0 {
		r.end()
	}
}

// watch ends a route when its relay no longer greets. Silence on a connection in use proves nothing: the command may be slow.
func (f *Forwarder) watch(r *route, address relayAddress) {
	defer r.end()
	for sleep.For(r.ctx, checkEvery) {
		err := f.awaitGreeting(r.ctx, address)
		if err != nil && r.ctx.Err() == nil {
			f.host.Log.Warn("a relay has stopped responding; Cyrus reconnects to another", "relay", address.addr, "err", err)
			return
		}
	}
}

func (f *Forwarder) awaitGreeting(ctx context.Context, address relayAddress) error {
	ctx, cancel := context.WithTimeout(ctx, abandonAfter)
	defer cancel()
	for {
		relay, err := f.dialRelay(ctx, address)
		switch {
		case err == nil:
			relay.Close()
			return nil
		case errors.Is(err, csync.ErrBusy):
			return nil
		}

		retry := sleep.For(ctx, headStart)
		if !retry {
			return err
		}
	}
}

func (r *routing) findings(agent string) []admin.Finding {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure == nil || r.lastFailure.Sub(r.firstFailure) < strandedAfter || time.Since(r.lastFailure) > refusalAge {
		return nil
	}
	return []admin.Finding{{Level: admin.LevelProblem, Kind: "replication-agent", Subject: agent, Since: r.firstFailure,
		Detail: fmt.Sprintf("agent %s reaches no replication relay: %v", agent, r.failure),
		Impact: "The Cyrus server on its host cannot send changes to a replica.",
		Diagnosis: admin.Diagnose("no-relay", "Agent "+agent+" reaches no relay",
			admin.Do("check that the coordinators have a leader, and that this host can connect to their cluster port"))}}
}
