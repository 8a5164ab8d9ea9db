//go:build cyrus || sim

package operations

import (
	"context"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
)

// greetingDelay is what a dead first name server costs. Cyrus: global.c, get_clienthost, looks the client up before it greets.
const greetingDelay = 5 * time.Second

// working returns the first of the hosts that has no fault.
func (s *site) working(names []string) string {
	return names[slices.IndexFunc(names, func(name string) bool { return s.faults[name] == nil })]
}

// frontend returns the address of a service at the frontend that a load balancer would choose.
func (s *site) frontend(service string) string { return s.cluster.Addr(s.working(frontends), service) }

// leader returns the coordinator that leads.
func (s *site) leader() (id string) {
	elected := await(finalLimit, func() bool {
		status, _ := query[admin.Status](s, "cluster", "status") // it names no leader after an error
		id = status.Leader
		return id != ""
	})
	if !elected {
		fail(unhealthy, "no coordinator leads")
	}
	return id
}

// mayFail reports whether a host can get a fault. It has one at a time, and a quorum and one frontend always work.
func (s *site) mayFail(host string) bool {
	if s.network == nil {
		return false
	}
	for _, group := range [][]string{coordinators, frontends} {
		if slices.Contains(group, host) {
			return !slices.ContainsFunc(group, func(name string) bool { return s.faults[name] != nil })
		}
	}
	n := s.server(host)
	return n != nil && n.up() && s.faults[host] == nil
}

func (s *site) runsNode(host string) bool { return slices.Contains(s.cluster.Nodes(), host) }

// inject runs a step of hostFaults, unless it does not apply.
func (s *site) inject(st step) {
	host := st[1]
	if host == "leader" {
		host = s.leader()
		s.note(host + " leads")
	}
	n := s.server(host)
	if !s.mayFail(host) || st[0] == "spool" && n == nil {
		return
	}
	if n != nil {
		s.catchUp(n, catchUpLimit)
	}

	switch st[0] {
	case "power-off":
		s.network.PowerOff(host)
		if s.runsNode(host) {
			must(s.cluster.Kill(host))
		}
		if n != nil {
			n.endSync()
			n.Kill()
		}
	case "freeze":
		if n != nil {
			s.hang(n)
		}
		if s.runsNode(host) {
			must(s.cluster.Pause(host))
		}
	case "cut":
		s.network.Cut(host, s.peers(host, st[2])...)
	case "drop-from":
		s.network.CutOneWay(host, s.peers(host, st[2])...)
	case "drop-to":
		for _, peer := range s.peers(host, st[2]) {
			s.network.CutOneWay(peer, host)
		}
	case "slow":
		s.network.DelayGreetings(host, greetingDelay)
	case "spool":
		n.setSpool(cyrus.SpoolState(st[2]))
	}
	s.faults[host] = st
}

// peers returns the hosts that the last argument of cut stands for.
func (s *site) peers(host, name string) []string {
	switch name {
	case "coordinators":
		return coordinators
	case "frontends":
		return frontends
	case "nodes": // without the agents, so that Cyrus still reaches a coordinator that is cut off
		return slices.Concat(coordinators, frontends)
	case "all":
		all := slices.Concat(coordinators, frontends)
		for _, n := range s.servers {
			all = append(all, n.Name)
		}
		return slices.DeleteFunc(all, func(other string) bool { return other == host })
	}
	return []string{name}
}

// repairHost ends the fault of a host, but neither starts nor wakes its Cyrus.
func (s *site) repairHost(host string) {
	st := s.faults[host]
	if st == nil {
		return
	}

	switch st[0] {
	case "power-off":
		must(s.network.PowerOn(host))
		if n := s.server(host); n != nil {
			s.applySysctl(n)
		}
		if s.runsNode(host) {
			must(s.cluster.Launch(host))
		}
	case "freeze":
		if s.runsNode(host) {
			must(s.cluster.Resume(host))
		}
	case "cut", "drop-from", "drop-to":
		s.network.Reconnect(host)
	case "slow":
		s.network.DelayGreetings(host, 0)
	case "spool":
		s.server(host).setSpool(cyrus.SpoolWorking)
	}

	if s.runsNode(host) {
		ctx, cancel := context.WithTimeout(context.Background(), stepLimit)
		defer cancel()
		if err := s.cluster.AwaitReady(ctx, host); err != nil { // another host's fault may be the cause
			s.note(err.Error())
		}
	}
	delete(s.faults, host)
}

// repairHosts ends the faults of all hosts.
func (s *site) repairHosts() {
	for _, host := range slices.Concat(coordinators, frontends) {
		s.repairHost(host)
	}
	for _, n := range s.servers {
		s.repairHost(n.Name)
	}
}

// keepsWaiting reports whether a server's clients get neither a prompt response nor an error.
func (s *site) keepsWaiting(n *server) bool {
	fault := s.faults[n.Name]
	return n.hung || fault != nil && fault[0] != "spool"
}

// awaitReplica fails unless a backend's replica gets new mail of each user. It does not apply if either server has a
// fault that must stop replication.
func (s *site) awaitReplica(n *server) {
	able := func(n *server) bool { return n.up() && (s.faults[n.Name] == nil || s.faults[n.Name][0] == "slow") }
	_, replica := s.role(n)
	if replica == nil || n.stopSync == nil || !able(n) || !able(replica) {
		return
	}

	for _, p := range s.everyone() {
		if s.records()[s.internalName(p.name)].server == n.Server {
			s.awaitCopy(s.deliverAtLast(p), replica)
		}
	}
}

// resumeLimit is far above the times that BenchmarkOutage measures, and below a sync_timeout of two minutes.
const resumeLimit = 90 * time.Second

// deliverAtLast retries a delivery as an MTA does, and returns the message that was acknowledged.
func (s *site) deliverAtLast(p *person) *message {
	if !await(resumeLimit, func() bool { return s.deliver(p, resumeLimit) }) {
		fail(stopped, "mail for "+p.name+" is deferred")
	}
	return s.messages[len(s.messages)-1]
}

func (s *site) awaitCopy(m *message, replica *server) {
	if !await(resumeLimit, func() bool { return replica.onDisk()[m.id] }) {
		fail(stopped, replica.Name+" does not get "+m.String())
	}
}
