package listen

import (
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// AnyAccount in the list of trusted accounts trusts all.
	AnyAccount = "*"
	// UnknownAccount stands for the clients whose account the system does not report.
	UnknownAccount = "(unknown)"

	maxRefusals = 32
)

// mailAccounts are those of MTAs, HAProxy and Cyrus. Not all system accounts are trusted, because www-data is one.
var mailAccounts = []string{"postfix", "Debian-exim", "exim", "smmta", "haproxy", "cyrus"}

// Accounts decides which accounts on this host may read mailbox names and speak for others. An address cannot, because every
// account can connect from each of the host's addresses. A nil *Accounts trusts all.
type Accounts struct {
	Listed func() []string // further trusted accounts, by name or UID
	Log    *slog.Logger
	// Lenient reports whether refusals are only recorded for now. It may be nil.
	Lenient func() bool

	mu       sync.Mutex
	refusals []Refusal // the oldest first
}

// Client is the account at the other end of a TCP connection. The zero value is trusted: it is on another host, for example.
type Client struct {
	Account string // the name, or else the UID; "" if the connection is closed already
	uid     string
	of      *Accounts
}

// Refusal is something that an account was refused.
type Refusal struct {
	Client
	What string
	At   time.Time
}

// Identify returns the client of a connection from peer to local.
func (a *Accounts) Identify(peer, local netip.AddrPort) Client {
	if a == nil || !peer.IsValid() || !local.Addr().IsLoopback() && !OfThisHost(peer.Addr()) {
		return Client{}
	}

	client, _ := findSocket(peer, local) // an error leaves open false
	if client.open && (client.uid == 0 || int(client.uid) == os.Getuid()) {
		return Client{}
	}
	if client.open {
		name, id := accountName(client.uid)
		return Client{Account: name, uid: id, of: a}
	}
	if own, err := findSocket(local, peer); err != nil || own.established && !client.found { // no sock_diag, or the client is behind NAT
		return Client{Account: UnknownAccount, of: a}
	}
	return Client{of: a}
}

// tcpSocket is what the kernel reports of one end of a connection.
type tcpSocket struct {
	uid         uint32
	found       bool // perhaps only its remains, which have UID 0
	open        bool // a process has it
	established bool // neither end has closed
}

// Trusted follows changes of the list.
func (c Client) Trusted() bool {
	isClient := func(name string) bool {
		return name == AnyAccount || name != "" && (name == c.Account || name == c.uid)
	}
	return c.of == nil || slices.Contains(mailAccounts, c.Account) || slices.ContainsFunc(c.of.Listed(), isClient)
}

// Allow is Trusted, unless the Accounts are lenient. It also records each refusal, and logs that the first time.
func (c Client) Allow(what string) bool {
	if c.Trusted() {
		return true
	}
	if c.Account != "" {
		c.record(what)
	}
	return c.of.Lenient != nil && c.of.Lenient()
}

func (c Client) record(what string) {
	a := c.of
	a.mu.Lock()
	defer a.mu.Unlock()
	others := slices.DeleteFunc(a.refusals, func(r Refusal) bool { return r.Client == c && r.What == what })
	if len(others) == len(a.refusals) {
		a.Log.Warn("untrusted local account", "account", c.Account, "request", what, "hint", "see node.trusted_accounts")
	}
	a.refusals = append(others[max(0, len(others)+1-maxRefusals):], Refusal{c, what, time.Now()})
}

// Refusals returns the latest refusals of accounts that are still not trusted.
func (a *Accounts) Refusals() []Refusal {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(a.refusals), Refusal.Trusted)
}

// GuardProxies closes the connections of untrusted accounts that come from a proxy's address, and so would begin with a PROXY header.
func (a *Accounts) GuardProxies(ln net.Listener, proxies []netip.Prefix) net.Listener {
	return &filter{ln, func(conn net.Conn) bool {
		peer := AddrPort(conn.RemoteAddr())
		return !Trusts(proxies, peer.Addr()) || a.Identify(peer, AddrPort(conn.LocalAddr())).Allow("a connection as a load balancer")
	}}
}

// OfThisHost reports whether an address is one of this host's own.
func OfThisHost(ip netip.Addr) bool { return IncludesThisHost(netip.PrefixFrom(ip, ip.BitLen())) }

// IncludesThisHost reports whether a network has one of this host's own addresses.
func IncludesThisHost(network netip.Prefix) bool {
	if network.Addr().IsLoopback() || network.Addr().IsUnspecified() {
		return true
	}
	addrs, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(addrs, func(a net.Addr) bool {
		own, err := netip.ParsePrefix(a.String())
		return err == nil && network.Contains(own.Addr().Unmap())
	})
}
