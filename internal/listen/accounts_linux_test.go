package listen

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"strconv"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// connectAs returns both ends of a connection whose client socket belongs to an account. Only root can choose another one.
func connectAs(t testing.TB, uid int, listenOn, dial string) (client net.Conn, peer, local netip.AddrPort) {
	t.Helper()
	if uid != os.Getuid() && os.Getuid() != 0 {
		t.Skip("needs root")
	}
	ln, err := net.Listen("tcp", net.JoinHostPort(listenOn, "0"))
	if err != nil {
		t.Skip("this host lacks the address:", err)
	}
	t.Cleanup(func() { ln.Close() })

	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		controlErr := raw.Control(func(fd uintptr) { err = syscall.Fchown(int(fd), uid, -1) })
		return errors.Join(controlErr, err)
	}}
	client, err = dialer.Dial("tcp", net.JoinHostPort(dial, strconv.Itoa(int(AddrPort(ln.Addr()).Port()))))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return client, AddrPort(server.RemoteAddr()), AddrPort(server.LocalAddr())
}

func accountsOf(list *[]string) *Accounts {
	return &Accounts{Listed: func() []string { return *list }, Log: quiet}
}

func TestAccountOfAConnection(t *testing.T) {
	const stranger = 54321
	for name, hosts := range map[string][2]string{"IPv4": {"127.0.0.1", "127.0.0.1"}, "IPv6": {"::1", "::1"}, "dual stack": {"::", "127.0.0.2"}} {
		t.Run(name, func(t *testing.T) {
			var list []string
			accounts := accountsOf(&list)
			_, peer, local := connectAs(t, os.Getuid(), hosts[0], hosts[1])
			if c := accounts.Identify(peer, local); !c.Allow("reading") {
				t.Errorf("our own account is refused as %q", c.Account)
			}

			_, peer, local = connectAs(t, stranger, hosts[0], hosts[1])
			c := accounts.Identify(peer, local)
			first, again := c.Allow("reading"), c.Allow("reading")
			if first || again || c.Account != "54321" || len(accounts.Refusals()) != 1 {
				t.Errorf("account %q, refusals %+v", c.Account, accounts.Refusals())
			}
			for _, entry := range []string{"54321", AnyAccount} {
				list = []string{entry}
				if !c.Trusted() || len(accounts.Refusals()) != 0 {
					t.Errorf("%q in the list is not enough", entry)
				}
			}
		})
	}
}

// The kernel reports root as the owner of a closed socket. A load balancer's health check closes at once, and is no refusal.
func TestClosedConnectionIsNotTrusted(t *testing.T) {
	for _, linger := range []int{-1, 0} {
		accounts := accountsOf(&[]string{""})
		client, peer, local := connectAs(t, os.Getuid(), "127.0.0.1", "127.0.0.1")
		if err := errors.Join(client.(*net.TCPConn).SetLinger(linger), client.Close()); err != nil {
			t.Fatal(err)
		}
		if accounts.Identify(peer, local).Allow("reading") || len(accounts.Refusals()) != 0 {
			t.Errorf("linger %d: trusted, or refusals %+v", linger, accounts.Refusals())
		}
	}
}

// Behind NAT the client's socket has other addresses. A socket in repair mode closes without telling its peer, which looks the same.
func TestClientBehindNATIsReported(t *testing.T) {
	accounts := accountsOf(new([]string))
	client, peer, local := connectAs(t, os.Getuid(), "127.0.0.1", "127.0.0.1")
	raw, err := client.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	controlErr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, 1) })
	if err := errors.Join(controlErr, err, client.Close()); err != nil {
		t.Skip("needs CAP_NET_ADMIN:", err)
	}

	if c := accounts.Identify(peer, local); c.Allow("reading") || c.Account != UnknownAccount || len(accounts.Refusals()) != 1 {
		t.Errorf("account %q, refusals %+v", c.Account, accounts.Refusals())
	}
}

// Without sock_diag no socket is found, as for these addresses, to which nothing connects.
func TestConnectionWithoutASocket(t *testing.T) {
	var list []string
	accounts := accountsOf(&list)
	identify := func(peer, local string) Client {
		return accounts.Identify(netip.MustParseAddrPort(peer), netip.MustParseAddrPort(local))
	}

	if !identify("203.0.113.9:1", "203.0.113.1:2").Trusted() {
		t.Error("a client on another host is treated as local")
	}
	for _, peer := range []string{"127.0.0.1:1", "203.0.113.9:1"} {
		if c := identify(peer, "127.0.0.1:2"); c.Trusted() || c.Account != UnknownAccount {
			t.Errorf("from %s: %+v", peer, c)
		}
	}

	c := identify("127.0.0.1:1", "127.0.0.1:2")
	for i := range 2 * maxRefusals {
		c.Allow(strconv.Itoa(i))
	}
	if n := len(accounts.Refusals()); n != maxRefusals {
		t.Errorf("%d refusals are kept", n)
	}
	list = []string{AnyAccount}
	if !c.Trusted() {
		t.Error("* does not cover an unknown account")
	}
}

func BenchmarkIdentify(b *testing.B) {
	accounts := accountsOf(new([]string))
	_, peer, local := connectAs(b, os.Getuid(), "127.0.0.1", "127.0.0.1")
	remote := [2]netip.AddrPort{netip.MustParseAddrPort("203.0.113.9:1"), netip.MustParseAddrPort("203.0.113.1:2")}
	for name, ends := range map[string][2]netip.AddrPort{"local": {peer, local}, "remote": remote} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				accounts.Identify(ends[0], ends[1])
			}
		})
	}
}
