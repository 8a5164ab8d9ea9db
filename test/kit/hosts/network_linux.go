package hosts

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"murder/test/kit/loopback"
)

// Clients is the name of the test's own host.
const Clients = "clients"

// Network is a switch between hosts. Its packets pass through this process, because not every kernel can delay and drop them.
type Network struct {
	mu     sync.Mutex
	rnd    *rand.Rand
	byAddr map[netip.Addr]*host
	byName map[string]*host
	files  []*os.File // namespaces and interfaces
	links  map[route]Link
	free   map[route]time.Time // when a link with a rate has sent its queue
	all    Link                // between hosts that have no entry in links
}

type route struct{ from, to string }

type host struct {
	name      string
	addr      netip.Addr
	namespace *os.File // nil for Clients
	device    *os.File
	off       bool

	greetingDelay time.Duration
	greetings     map[connection]time.Time // when each is due
}

var errNotIsolated = errors.New("refusing to change the machine's own network: start the test with hosts.Isolated")

var subnets atomic.Uint32

// Subnet returns unused addresses outside 127/8, which the product trusts more than others. They are all local until New is
// called for them, so that murderd dev can form a cluster there.
func Subnet() (*loopback.Net, error) {
	if !IsIsolated() {
		return nil, errNotIsolated
	}

	prefix := fmt.Sprint("198.18.", subnets.Add(1)%256) // for tests, RFC 2544
	if err := shell(`ip route replace local "$1.0/24" dev lo`, prefix); err != nil {
		return nil, err
	}
	return loopback.ClaimPrefix(prefix)
}

// New returns a network for the addresses that begin with prefix, such as "198.18.1". Clients has the last of them.
func New(prefix string, rnd *rand.Rand) (*Network, error) {
	if !IsIsolated() {
		return nil, errNotIsolated
	}
	if !strings.HasPrefix(prefix, "127.") {
		if err := shell(`ip route del local "$1.0/24" dev lo`, prefix); err != nil {
			return nil, err
		}
	}

	addr := prefix + ".254"
	device, err := newInterface(addr)
	if err != nil {
		return nil, err
	}

	n := &Network{rnd: rnd, byAddr: map[netip.Addr]*host{}, byName: map[string]*host{}, links: map[route]Link{}, free: map[route]time.Time{}}
	n.connect(&host{name: Clients, addr: netip.MustParseAddr(addr), device: device})
	return n, nil
}

// Add creates a host.
func (n *Network) Add(name, addr string) error {
	var device *os.File
	namespace, err := inNewNamespace(func() (err error) {
		device, err = newInterface(addr)
		return err
	})
	if err != nil {
		return err
	}

	n.connect(&host{name: name, addr: netip.MustParseAddr(addr), namespace: namespace, device: device})
	return nil
}

func (n *Network) connect(h *host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.byAddr[h.addr], n.byName[h.name] = h, h
	n.files = append(n.files, h.device, h.namespace)
	go n.forward(h)
}

// Place makes a command run on a host.
func (n *Network) Place(name string, cmd *exec.Cmd) {
	n.mu.Lock()
	defer n.mu.Unlock()
	namespace := fmt.Sprintf("--net=/proc/%d/fd/%d", os.Getpid(), n.byName[name].namespace.Fd())
	cmd.Args = append([]string{"nsenter", namespace, "--", cmd.Path}, cmd.Args[1:]...)
	cmd.Path, cmd.Err = exec.LookPath("nsenter")
}

// Close removes all hosts.
func (n *Network) Close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, f := range n.files {
		f.Close()
	}
}

// forward delivers the packets that a host sends.
func (n *Network) forward(from *host) {
	buf := make([]byte, 64<<10)
	for {
		size, err := from.device.Read(buf)
		if err != nil {
			return
		}

		p := packet(buf[:size])
		to, delay := n.schedule(from, p)
		switch {
		case to == nil:
		case delay == 0:
			to.receive(p)
		default:
			kept := slices.Clone(p)
			time.AfterFunc(delay, func() { to.receive(kept) })
		}
	}
}

func (h *host) receive(p packet) {
	_, _ = h.device.Write(p) // any switch can lose a packet
}
