//go:build cyrus

package operations

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/tlsconf"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/hosts"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
	"murder/test/kit/safety"
	"murder/test/kit/seed"
)

// realPlatform runs the programs in bin, and real Cyrus.
type realPlatform struct {
	stalledClients []*imapline.Conn

	bin     string
	net     *loopback.Net
	cluster *harness.Cluster
	rig     *cyrus.Rig
	network *hosts.Network // nil with hosts=one
	backups string         // the directory for mail backups, if there are any
	http    bool           // the servers run httpd
	// inMemory applies to servers with an agent. Otherwise each of their flushes writes all that the machine has cached.
	inMemory bool
}

// run plays a script on a new site with the programs in bin.
func run(bin string, sc script) outcome { return runOn(&realPlatform{bin: bin, inMemory: true}, sc) }

// withSite starts a site with the programs in bin, and removes it when use has returned or failed.
func withSite(bin string, c config, use func(*site)) outcome {
	return withSiteOn(&realPlatform{bin: bin}, c, use)
}

// real and node are for the tests that are never simulated.
func (s *site) real() *realPlatform { return s.platform.(*realPlatform) }
func (n *server) node() *cyrus.Node { return n.machine.(realMachine).Node }

func (p *realPlatform) create(s *site) {
	var err error
	if s.config.hasHosts() {
		p.net, err = hosts.Subnet()
	} else {
		p.net, err = loopback.Claim()
	}
	must(err)
	o := cyrus.Options{Net: p.net, Backends: 2 + s.config.replicas(), Unix: s.config.is("separator", "slash"), NoPush: true, HTTP: p.http}
	for _, name := range ownerNames {
		o.Users = append(o.Users, s.address(name))
	}

	p.startCluster(s.config, &o)
	s.cluster, s.realCyrus, s.backupDir = p.cluster, true, p.backups
	o.Mupdate, o.Users = p.cluster.Addr("c1", "mupdate"), []string{}
	if s.config.hasHosts() {
		p.moveToHosts(&o)
		s.network = p.network
	}

	p.rig, err = cyrus.New(o)
	must(err)
	for _, node := range p.rig.Backends() {
		s.servers = append(s.servers, &server{machine: realMachine{node}, Name: node.Name, Server: node.Server, Host: node.Host,
			conf: append(partitionConf(s.config, node), "sieve_maxscripts: 1000", "httpmodules: caldav")})
	}
}

func (p *realPlatform) startCluster(c config, o *cyrus.Options) {
	args, err := cyrus.ClusterArgs(*o)
	must(err)
	settings := c.settings()
	cluster := harness.Options{Bin: p.bin, Net: p.net, Coordinators: 1}
	if c.hasHosts() {
		cluster.Coordinators, cluster.Frontends = len(coordinators), len(frontends)
		settings = append(settings, p.secure(o)...)
	} else {
		args = append(args, configuredLogins(o)...)
	}

	if c.is("backups", "yes") {
		p.backups, err = os.MkdirTemp("", "backups")
		must(err)
		must(os.Mkdir(filepath.Join(p.backups, repositoryDir), 0o700))
		settings = append(settings, "c1/backup.mail.repository="+filepath.Join(p.backups, repositoryDir),
			"c1/backup.mail.key_file="+filepath.Join(p.backups, backupKey), "backup.mail.start="+time.Now().Add(12*time.Hour).Format("15:04"))
	}

	for _, setting := range settings {
		args = append(args, "--set", setting)
	}
	cluster.Args = args
	p.cluster, err = harness.New(cluster)
	must(err)
}

// configuredLogins gives each backend a login in the nodes' files, and returns the arguments of murderd dev for that.
func configuredLogins(o *cyrus.Options) (args []string) {
	o.LoginOf = map[string]string{}
	for i := range o.Backends { // the relay knows a backend by its own login
		name := fmt.Sprint("be", i+1)
		order, err := cyrus.OrderArgs(name)
		must(err)
		o.LoginOf[name], args = name, slices.Concat(args, order, []string{"--mupdate-backend", name + ":" + password + "=" + name + ".rig.test"})
	}
	return args
}

func partitionConf(c config, n *cyrus.Node) (lines []string) {
	if c.is("archive", "yes") { // all but the smallest messages are archived at once
		lines = append(lines, "archive_enabled: yes", "archivepartition-default: "+n.Dir()+"/archive", "archive_maxsize: 2")
	}
	if c.is("metadata", "yes") {
		lines = append(lines, "metapartition-default: "+n.Dir()+"/meta", "metapartition_files: header index cache expunge squat annotations")
	}
	return lines
}

// secure creates one certificate for all hosts, and adds it to Cyrus's options. It returns the nodes' settings, which
// require TLS of everything but the test's own clients.
func (p *realPlatform) secure(o *cyrus.Options) []string {
	dir, err := os.MkdirTemp("", "tls") // hosts.Isolated removes it
	must(err)
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	names := []string{coordinatorsName}
	for i := range o.Backends {
		names = append(names, p.net.Host(11+i))
	}
	must(tlsconf.WriteSelfSigned(cert, key, names...))
	must(os.Chmod(dir, 0o755))
	must(os.Chmod(key, 0o644))

	o.Conf = map[string][]string{"": {"tls_server_cert: " + cert, "tls_server_key: " + key}}
	return []string{"tls.cert_file=" + cert, "tls.key_file=" + key, "replication.allow_plaintext=false",
		"backends.default.tls=starttls", "backends.default.verify=ca", "backends.default.ca_file=" + cert,
		"users.allow_plaintext=true", `lmtp.trusted_networks=["` + p.net.Host(254) + `"]`}
}

// moveToHosts moves the cluster's nodes to their own hosts, and has the Cyrus servers start on theirs.
func (p *realPlatform) moveToHosts(o *cyrus.Options) {
	var err error
	p.network, err = hosts.Separate(p.cluster, seed.From(1))
	must(err)
	must(p.cluster.StartAll(p.cluster.Nodes()))

	o.Place, o.Mupdate = p.network.Place, ""
	o.Hosts = map[string][]string{coordinatorsName: {p.net.Host(1), p.net.Host(2), p.net.Host(3)}}
}

// install names the agent like its server.
func (p *realPlatform) install(s *site, n *server) {
	must(p.network.Add(n.Name, n.Host))
	if p.inMemory && s.config.hasAgents() {
		must(n.node().MountMemory())
	}
	must(n.node().MountSpool())
	if s.config.hasAgents() {
		must(n.node().RunSyncWatch(p.cluster, n.Name))
		must(p.cluster.Join(context.Background(), n.Name, "agent", n.Host, agentConfig))
	}
}

func (p *realPlatform) startServers() {
	if err := p.rig.StartAll(); err != nil {
		fail(brokenTest, safety.NotStarted+err.Error())
	}
}

func (p *realPlatform) dir() string { return p.cluster.Dir }

func (p *realPlatform) dial(addr string) (net.Conn, error) {
	return net.DialTimeout("tcp", addr, imapline.Timeout)
}

func (p *realPlatform) murderctl(ctx context.Context, node string, args []string) (out, messages string, ok bool) {
	cmd := exec.CommandContext(ctx, filepath.Join(p.bin, "murderctl"), append([]string{"--addr", p.cluster.Addr(node, "admin")}, args...)...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	return stdout.String(), stderr.String(), err == nil
}

func (p *realPlatform) sysctl(host, setting string) { p.onHost(host, "sysctl", setting) }

// onHost runs a program on a host, and returns its output.
func (p *realPlatform) onHost(host, program string, args ...string) string {
	cmd := exec.Command(program, args...)
	p.network.Place(host, cmd)
	out, err := cmd.CombinedOutput()
	if err != nil {
		fail(brokenTest, fmt.Sprintf("%s on %s: %v: %s", program, host, err, out))
	}
	return string(out)
}

func (p *realPlatform) logs(lines int) string {
	if p.rig == nil {
		return ""
	}
	return p.rig.Logs(lines) + p.cluster.Logs(lines)
}

// watchLogs polls, so a job has usually got a little further when it reports a line.
func (p *realPlatform) watchLogs(ctx context.Context, text string) <-chan string {
	ids := p.cluster.Coordinators()
	count := func(id string) int {
		first, _ := os.ReadFile(filepath.Join(p.cluster.Dir, id+".log"))
		restarted, _ := os.ReadFile(filepath.Join(p.cluster.Dir, id+".out")) // it may not exist
		return bytes.Count(append(first, restarted...), []byte(text))
	}
	seen := map[string]int{}
	for _, id := range ids {
		seen[id] = count(id)
	}

	found := make(chan string)
	go func() {
		defer close(found)
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			for _, id := range ids {
				for now := count(id); seen[id] < now; seen[id]++ {
					select {
					case found <- id:
					case <-ctx.Done():
					}
				}
			}
		}
	}()
	return found
}

func (p *realPlatform) close() {
	for _, c := range p.stalledClients {
		c.Close()
	}
	if p.rig != nil {
		p.rig.Close()
	}
	if p.cluster != nil {
		for _, id := range p.cluster.Nodes() {
			_ = p.cluster.Kill(id) // an orderly stop would wait for jobs
		}
		_ = p.cluster.Close()
	}
	if p.network != nil {
		p.network.Close()
	}
	_ = os.RemoveAll(p.backups) // "" is no error
	if p.net != nil {
		_ = p.net.Release()
	}
}

// usePrintedServices restarts a server with the printed lines of cyrus.conf. Without agents, steps can then no longer stop
// its sync_client.
func (s *site) usePrintedServices(n *server) {
	_, cyrusConf, _ := strings.Cut(n.printed, "# cyrus.conf\n")
	n.endSync()
	must(n.node().Extend("", cyrusConf))
	n.Kill()
	must(n.Start())
	if s.config.hasAgents() {
		n.startSync()
	} else {
		n.stopSync = func() {}
	}
}

// report fails a test that has no script to shrink.
func (o outcome) report(t testing.TB) {
	t.Helper()
	if f := o.failure; f != nil {
		t.Fatalf("%s%v\n\nwhat happened:\n%s", safety.If(!slices.Contains([]string{brokenTest, stopped, unhealthy}, f.kind)), f, o.account)
	}
	if os.Getenv("MURDER_KEEP") != "" {
		t.Log(o.account)
	}
}
