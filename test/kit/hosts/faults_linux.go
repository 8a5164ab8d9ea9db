package hosts

import (
	"maps"
	"time"
)

// Link says what happens to packets from one host to another. The zero value delivers them at once.
type Link struct {
	Loss          float64 // 1 for all
	Delay, Jitter time.Duration
	Rate          int // bytes per second; 0 for no limit
}

// maxQueue is the longest that a packet waits for a link with a Rate. Later ones are dropped.
const maxQueue = 300 * time.Millisecond

// PowerOff drops all packets from and to a host. The caller then kills its processes, and no peer notices.
func (n *Network) PowerOff(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.byName[name].off = true
}

// PowerOn gives a host that is off a new namespace, which knows none of the earlier connections.
func (n *Network) PowerOn(name string) error {
	n.mu.Lock()
	h := *n.byName[name]
	n.mu.Unlock()

	if !h.off {
		return nil
	}
	return n.Add(name, h.addr.String())
}

// DelayGreetings makes a host accept connections at once, but send their first data only after a delay.
func (n *Network) DelayGreetings(name string, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.byName[name]
	h.greetingDelay, h.greetings = delay, map[connection]time.Time{}
}

// CutOneWay drops what a host sends to others. What they send arrives.
func (n *Network) CutOneWay(from string, others ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, to := range others {
		n.links[route{from, to}] = Link{Loss: 1}
	}
}

// Cut drops all packets between a host and others.
func (n *Network) Cut(name string, others ...string) { n.SetLinks(Link{Loss: 1}, name, others...) }

// Split drops all packets between two groups of hosts.
func (n *Network) Split(a, b []string) {
	for _, name := range a {
		n.Cut(name, b...)
	}
}

// SetLinks changes both directions between a host and others.
func (n *Network) SetLinks(l Link, name string, others ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, other := range others {
		n.links[route{name, other}], n.links[route{other, name}] = l, l
	}
}

// SetDefault changes all other links, except those of Clients.
func (n *Network) SetDefault(l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all = l
}

// Reconnect resets the links of one host.
func (n *Network) Reconnect(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.links, func(r route, _ Link) bool { return r.from == name || r.to == name })
}

// Heal resets all links.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.links)
	n.all = Link{}
}

// schedule returns the host that gets a packet and when, or nil if the packet is dropped.
func (n *Network) schedule(from *host, p packet) (*host, time.Duration) {
	if !p.isIPv4() {
		return nil, 0
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	to := n.byAddr[p.destination()]
	if to == nil || to.off || from.off {
		return nil, 0
	}

	r := route{from.name, to.name}
	link, ok := n.links[r]
	if !ok && from.name != Clients && to.name != Clients {
		link = n.all
	}
	if link.Loss == 1 || link.Loss > 0 && n.rnd.Float64() < link.Loss {
		return nil, 0
	}

	delay := link.Delay + from.holdGreeting(p)
	if link.Jitter > 0 {
		delay += time.Duration(n.rnd.Int64N(int64(link.Jitter)))
	}
	if link.Rate > 0 {
		queued := max(time.Until(n.free[r]), 0)
		if queued > maxQueue {
			return nil, 0
		}
		n.free[r] = time.Now().Add(queued + time.Duration(len(p))*time.Second/time.Duration(link.Rate))
		delay += queued
	}
	return to, delay
}

// holdGreeting returns how long a packet waits because of DelayGreetings.
func (h *host) holdGreeting(p packet) time.Duration {
	if h.greetingDelay == 0 || !p.isTCP() {
		return 0
	}

	if p.acceptsConnection() {
		h.greetings[p.connection()] = time.Now().Add(h.greetingDelay)
	}
	if !p.hasData() {
		return 0
	}
	return max(time.Until(h.greetings[p.connection()]), 0)
}
