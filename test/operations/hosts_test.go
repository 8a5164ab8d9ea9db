//go:build cyrus

package operations

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/internal/tlsconf"
	"murder/test/cyrus"
	"murder/test/kit/hosts"
	"murder/test/kit/seed"
)

// This file sets up a site whose servers are separate hosts.

// coordinatorsName has the addresses of c1, c2 and c3, always in this order.
const coordinatorsName = "coordinators.rig.test"

const agentConfig = `[mupdate]
listen = ["127.0.0.1:3905"]
[replication]
listen = ["127.0.0.1:2006"]
`

// secure creates one certificate for all hosts, and adds it to Cyrus's options. It returns the nodes' settings, which
// require TLS of everything but the test's own clients.
func (s *site) secure(o *cyrus.Options) []string {
	dir, err := os.MkdirTemp("", "tls") // hosts.Isolated removes it
	must(err)
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	names := []string{coordinatorsName}
	for i := range o.Backends {
		names = append(names, s.net.Host(11+i))
	}
	must(tlsconf.WriteSelfSigned(cert, key, names...))
	must(os.Chmod(dir, 0o755))
	must(os.Chmod(key, 0o644))

	o.Conf = map[string][]string{"": {"tls_server_cert: " + cert, "tls_server_key: " + key}}
	return []string{"tls.cert_file=" + cert, "tls.key_file=" + key, "replication.allow_plaintext=false",
		"backends.default.tls=starttls", "backends.default.verify=ca", "backends.default.ca_file=" + cert,
		"users.allow_plaintext=true", `lmtp.trusted_networks=["` + s.net.Host(254) + `"]`}
}

// moveToHosts moves the cluster's nodes to their own hosts, and has the Cyrus servers start on theirs.
func (s *site) moveToHosts(o *cyrus.Options) {
	var err error
	s.network, err = hosts.Separate(s.cluster, seed.From(1))
	must(err)
	must(s.cluster.StartAll(s.cluster.Nodes()))

	o.Place, o.Mupdate = s.network.Place, ""
	o.Hosts = map[string][]string{coordinatorsName: {s.net.Host(1), s.net.Host(2), s.net.Host(3)}}
}

// install creates the host of a Cyrus server. Its agent is the node with the same name.
func (s *site) install(n *server) {
	must(s.network.Add(n.Name, n.Host))
	must(n.MountSpool())
	if s.config.hasAgents() {
		must(s.cluster.Join(context.Background(), n.Name, "agent", n.Host, agentConfig))
	}
	must(s.register(n))
}

var mupdateOption = regexp.MustCompile(`(?m)^(mupdate_\w+|\w+_timeout): .*`)

// register adds a backend, and gives Cyrus the MUPDATE and timeout options that the command prints.
func (s *site) register(n *server) error {
	mupdateServer := coordinatorsName
	if s.config.hasAgents() {
		mupdateServer = "127.0.0.1"
	}
	printed, err := query[admin.BackendCredentials](s, "backend", "add", n.Server, "--host", n.Host, "--mupdate-server", mupdateServer)
	if err != nil {
		return err
	}

	n.authname, n.password = printed.Authname, printed.Password
	n.conf = append(slices.DeleteFunc(n.conf, mupdateOption.MatchString), mupdateOption.FindAllString(printed.ImapdConf, -1)...)
	n.endSync()
	s.configure(n)
	n.startSync()
	return nil
}

// onHost runs a program on a host, and returns its output.
func (s *site) onHost(host, program string, args ...string) string {
	cmd := exec.Command(program, args...)
	s.network.Place(host, cmd)
	out, err := cmd.CombinedOutput()
	if err != nil {
		fail(brokenTest, fmt.Sprintf("%s on %s: %v: %s", program, host, err, out))
	}
	return string(out)
}

// Only settings below net belong to a network namespace.
var sysctlLine = regexp.MustCompile(`(?m)^(net\.\S+) = (\S+)$`)

// applySysctl gives a Cyrus host the kernel settings that backend replica set has printed.
func (s *site) applySysctl(n *server) {
	if s.network == nil {
		return
	}
	for _, line := range sysctlLine.FindAllStringSubmatch(n.printed, -1) {
		s.onHost(n.Name, "sysctl", line[1]+"="+line[2])
	}
}

// usePrintedServices restarts a server with the printed lines of cyrus.conf. Steps can then no longer stop its sync_client.
func (s *site) usePrintedServices(n *server) {
	_, cyrusConf, _ := strings.Cut(n.printed, "# cyrus.conf\n")
	n.endSync()
	must(n.Extend("", cyrusConf))
	n.Kill()
	must(n.Start())
	n.stopSync = func() {}
}
