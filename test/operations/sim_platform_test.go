//go:build sim

package operations

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	nodeconfig "murder/internal/config"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/simcyrus"
	"murder/test/kit/simnet"
)

// simPlatform has the real daemons and a model of Cyrus, in one synctest bubble. Compared with realPlatform, it has no gossip
// and no TLS towards Cyrus, and it ignores the options in unmodelledOptions.
type simPlatform struct {
	*simCluster
	clients  *simnet.Process
	backends []simMachine
	names    []string // of the backends
}

var simHosts = slices.Concat(coordinators, frontends, []string{"be1", "be2", "be3", "be4", "clients"})

// simAddress is on loopback, so that a call which bypasses the simulated network stays on this machine.
func simAddress(host string) string { return fmt.Sprint("127.99.0.", 1+slices.Index(simHosts, host)) }

func (p *simPlatform) create(s *site) {
	for _, host := range simHosts {
		p.network.Add(host, netip.MustParseAddr(simAddress(host)))
	}
	p.network.Name(coordinatorsName, coordinators...)
	p.clients = p.network.Start("clients")

	slash := s.config.is("separator", "slash")
	namespace := mbox.Namespace{Alt: slash, Dot: !slash}
	if s.config.is("domains", "yes") {
		namespace.Virtual, namespace.DefaultDomain = true, "rig.test"
	}
	for i := range 2 + s.config.replicas() {
		name := fmt.Sprint("be", i+1)
		n := &server{Name: name, Server: name + ".rig.test", Host: simAddress(name)}
		m := simMachine{simcyrus.New(simcyrus.Config{Name: mbox.Server(n.Server), Network: p.network, Host: name, Address: n.Host,
			Namespace: namespace, Password: password})}
		n.machine, n.conf = m, []string{"mupdate_server: " + p.Addr("c1", "mupdate"), "mupdate_authname: " + name, "mupdate_password: " + password}
		p.network.Name(n.Server, name)
		s.servers, p.backends, p.names = append(s.servers, n), append(p.backends, m), append(p.names, name)
	}

	users := simcyrus.Admin + ":{PLAIN}" + password + ":@admin\n"
	for _, name := range ownerNames {
		users += s.address(name) + ":{PLAIN}" + password + "\n"
	}
	must(os.WriteFile(p.usersFile(), []byte(users), 0o600))

	s.cluster = p.simCluster
	ids := []string{"c1", "f1"}
	if s.config.hasHosts() {
		s.network, ids = p.network, slices.Concat(coordinators, frontends)
	}
	for _, id := range ids {
		p.add(p.nodeConfig(s, id))
	}
	if s.config.hasHosts() {
		p.insist("c1", "wait", "--for", "voters")
	}
}

func (p *simPlatform) usersFile() string { return filepath.Join(p.root, "users") }

// baseConfig has what nodes of all roles share.
func (p *simPlatform) baseConfig(id, role string) *nodeconfig.Config {
	c := nodeconfig.Default(role)
	c.Node.ID, c.Node.Development = id, true
	c.Cluster.Listen, c.Gossip.Listen = p.Addr(id, "cluster"), ""
	c.Admin = nodeconfig.Admin{Socket: adminSocket}
	c.Console.Listen = nil
	return c
}

// nodeConfig is that of murderd dev, without the protocols that no script uses.
func (p *simPlatform) nodeConfig(s *site, id string) *nodeconfig.Config {
	role := nodeconfig.Frontend
	if slices.Contains(coordinators, id) {
		role = nodeconfig.Coordinator
	}
	c := p.baseConfig(id, role)
	c.Cluster.PromoteAfter.Duration, c.Users.Pause.Duration = time.Second, 0
	if !s.config.hasHosts() {
		c.Cluster.Voters = 1
	}
	c.Namespace.Alt, c.Namespace.UnixHierarchy = s.config.is("separator", "slash"), s.config.is("separator", "slash")

	c.MUPDATE.Listen, c.MUPDATE.Identities = []string{p.Addr(id, "mupdate")}, map[string]nodeconfig.Identity{}
	c.Backends.Default.TLS, c.Backends.Default.Verify = "none", "none"
	c.Backends.Default.Authname, c.Backends.Default.Password = simcyrus.Proxy, password
	c.Backends.Servers = map[string]nodeconfig.Backend{}
	for _, n := range s.servers {
		c.Backends.Servers[n.Server] = nodeconfig.Backend{Host: n.Host}
		if !s.config.hasHosts() {
			c.MUPDATE.Identities[n.Name] = nodeconfig.Identity{Password: password, Role: "backend", Servers: []string{n.Server}}
		}
	}

	if role == nodeconfig.Coordinator {
		c.Move.Authname, c.Move.Password, c.Move.Settle = simcyrus.Admin, password, nodeconfig.Wait{Explicit: true}
		c.Replication.Listen, c.Replication.AllowPlaintext = []string{p.Addr(id, "csync")}, true
	} else {
		c.Users.File = p.usersFile()
		c.IMAP.Listen, c.LMTP.Listen = []string{p.Addr(id, "imap")}, []string{p.Addr(id, "lmtp")}
		c.IMAP.ListenTLS, c.POP3.Listen, c.POP3.ListenTLS, c.Sieve.Listen, c.Socketmap.Listen = nil, nil, nil, nil, nil
	}

	for _, setting := range s.config.settings() {
		key, value, _ := strings.Cut(setting, "=")
		must(c.Set(key, value))
	}
	return c
}

func (p *simPlatform) install(s *site, n *server) {
	if s.config.hasAgents() {
		c := p.baseConfig(n.Name, nodeconfig.Agent)
		c.MUPDATE.Listen, c.Replication.Listen = []string{"127.0.0.1:3905"}, []string{"127.0.0.1:2006"}
		p.add(c)
	}
}

func (p *simPlatform) startServers() {
	for _, m := range p.backends {
		must(m.Start())
	}
}

func (p *simPlatform) dial(addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), imapline.Timeout)
	defer cancel()
	return p.clients.Dial(ctx, addr)
}

// stallClient has nothing to do: the simulated Cyrus holds no lock while it writes.
func (*simPlatform) stallClient(*site, *person) {}

// sysctl has nothing to do: a simulated connection always times out as the printed settings have it.
func (p *simPlatform) sysctl(_, _ string) {}

func (p *simPlatform) dir() string { return p.root }

func (p *simPlatform) dataDir(node string) string { return p.nodes[node].config.Node.DataDir }

func (p *simPlatform) logs(lines int) string {
	var b strings.Builder
	for i, m := range p.backends {
		fmt.Fprintf(&b, "== Cyrus on %s\n%s\n", p.names[i], m.Log(lines))
	}
	for _, id := range p.ids {
		fmt.Fprintf(&b, "== %s\n%s", id, p.nodes[id].log.tail(lines))
	}
	return b.String()
}

// close has nothing to do, because each run has its own process.
func (p *simPlatform) close() {}

// unmodelled returns the commands for which the model is not honest.
func (p *simPlatform) unmodelled() (list []string) {
	for _, m := range p.backends {
		list = append(list, m.Unmodelled()...)
	}
	return list
}

type simMachine struct{ *simcyrus.Server }

func (m simMachine) setConf(lines []string, _ bool)        { m.Configure(lines...) }
func (m simMachine) startSyncClient() (stop func())        { return m.Replicate() }
func (m simMachine) endLMTP(bool)                          { m.EndService("lmtp") }
func (m simMachine) hasSyncLog() bool                      { return m.HasSyncLog() }
func (m simMachine) removeSyncLog()                        { m.RemoveSyncLog() }
func (m simMachine) saveDisk() (restore func())            { return m.Snapshot() }
func (m simMachine) erase()                                { m.Erase() }
func (m simMachine) eraseSpool()                           { m.EraseSpool() }
func (m simMachine) setSpool(state cyrus.SpoolState)       { m.SetSpool(simcyrus.SpoolState(state)) }
func (m simMachine) eraseList()                            { m.EraseList() }
func (m simMachine) hangStorage() (release func())         { return m.HangStorage() }
func (m simMachine) lockUser(user string) (release func()) { return m.LockUser(user) }
func (m simMachine) lockSyncLog()                          { m.LockSyncLog() }
func (m simMachine) lockDirectory(dir string)              { m.LockDirectory(dir) }
func (m simMachine) unlock()                               { m.Unlock() }
func (m simMachine) locked() bool                          { return m.Locked() }

func (m simMachine) exec(limit time.Duration, program string, args ...string) error {
	return m.Run(limit, program, args...)
}

func (m simMachine) files() map[string][]string {
	found := map[string][]string{}
	m.Files(func(dir, text string) {
		if _, rest, ok := strings.Cut(text, "Subject: m"); ok {
			id := "m" + rest[:strings.IndexByte(rest, '\r')]
			found[id] = append(found[id], dir)
		}
	})
	return found
}
