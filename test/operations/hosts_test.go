//go:build cyrus || sim

package operations

import (
	"regexp"
	"slices"

	"murder/cluster/admin"
)

// This file sets up a site whose servers are separate hosts.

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

// Only settings below net belong to a network namespace.
var sysctlLine = regexp.MustCompile(`(?m)^(net\.\S+) = (\S+)$`)

// applySysctl gives a Cyrus host the kernel settings that backend replica set has printed.
func (s *site) applySysctl(n *server) {
	if s.network == nil {
		return
	}
	for _, line := range sysctlLine.FindAllStringSubmatch(n.printed, -1) {
		s.platform.sysctl(n.Name, line[1]+"="+line[2])
	}
}
