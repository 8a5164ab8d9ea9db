// Package simnet has hosts, processes and TCP connections in memory, for a testing/synctest bubble.
//
// A link can fail in one direction or both. A connection then keeps what was written, and delivers it after the repair, unless
// it has timed out. Buffers have no limit, so a writer never waits for a reader.
package simnet

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"
)

const (
	// A packet takes between one and two times minLatency, so that races have more than one outcome.
	minLatency = 200 * time.Microsecond
	// silenceLimit stands for TCP's keepalive and its limit on retransmissions.
	silenceLimit = 30 * time.Second
	// synInterval and connectLimit are about Linux's (tcp(7), tcp_syn_retries).
	synInterval, connectLimit = time.Second, 127 * time.Second
)

// Network is a set of hosts.
type Network struct {
	mu    sync.Mutex // guards everything in this package
	rnd   *rand.Rand
	hosts map[string]*host // by name
	names map[string][]netip.Addr
	cut   map[link]bool
	conns map[*Conn]bool
}

type link struct{ from, to *host }

type host struct {
	addr          netip.Addr
	off           bool
	greetingDelay time.Duration
	listeners     map[string]*listener // by port or path
	lastPort      uint16
}

// New returns a network without hosts.
func New(rnd *rand.Rand) *Network {
	return &Network{rnd: rnd, hosts: map[string]*host{}, names: map[string][]netip.Addr{}, cut: map[link]bool{},
		conns: map[*Conn]bool{}}
}

// Add creates a host.
func (n *Network) Add(name string, addr netip.Addr) {
	n.change(func() { n.hosts[name] = &host{addr: addr, listeners: map[string]*listener{}, lastPort: 32768} })
}

// Name gives some hosts a name in the DNS.
func (n *Network) Name(name string, hosts ...string) {
	n.change(func() {
		for _, h := range hosts {
			n.names[name] = append(n.names[name], n.hosts[h].addr)
		}
	})
}

// PowerOff makes a host's packets vanish. Processes that are killed meanwhile close no connection.
func (n *Network) PowerOff(name string) { n.change(func() { n.hosts[name].off = true }) }

// PowerOn ends PowerOff.
func (n *Network) PowerOn(name string) error {
	n.change(func() { n.hosts[name].off = false })
	return nil
}

// CutOneWay drops the packets from a host to others.
func (n *Network) CutOneWay(from string, others ...string) {
	n.change(func() {
		for _, other := range others {
			n.cut[link{n.hosts[from], n.hosts[other]}] = other != from
		}
	})
}

// Cut drops the packets between a host and others.
func (n *Network) Cut(name string, others ...string) {
	n.CutOneWay(name, others...)
	for _, other := range others {
		n.CutOneWay(other, name)
	}
}

// Reconnect repairs all links of a host.
func (n *Network) Reconnect(name string) {
	n.change(func() {
		for l := range n.cut {
			if l.from == n.hosts[name] || l.to == n.hosts[name] {
				delete(n.cut, l)
			}
		}
	})
}

// DelayGreetings has a host accept connections at once, and send their first data after a delay.
func (n *Network) DelayGreetings(name string, delay time.Duration) {
	n.change(func() { n.hosts[name].greetingDelay = delay })
}

// change applies a change of the topology to all connections.
func (n *Network) change(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
	for c := range n.conns {
		c.review()
	}
}

func (n *Network) passes(from, to *host) bool {
	return !from.off && !to.off && !n.cut[link{from, to}]
}

func (n *Network) latency() time.Duration {
	return minLatency + time.Duration(n.rnd.Int64N(int64(minLatency)))
}

// hostAt returns nil if no host has the address.
func (n *Network) hostAt(addr netip.Addr, from *host) *host {
	if addr == localhost {
		return from
	}
	for _, h := range n.hosts {
		if h.addr == addr {
			return h
		}
	}
	return nil
}

var localhost = netip.AddrFrom4([4]byte{127, 0, 0, 1})
