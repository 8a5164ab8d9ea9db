//go:build cyrus || sim

package operations

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// autoWait is the wait that the manual recommends.
const autoWait = 20 * time.Second

// unattendedSite has automatic failover, continuous mail, no fence program and no operator. Any hosts can fail together.
type unattendedSite struct {
	*site
	mtas           *mtas
	off, suspended map[string]bool
	degraded       map[string][]func() // what ends each host's faults of degrade
	unreadable     map[string]bool
	outageLimit    time.Duration // see limit-outages
}

// runUnattended plays a script of unattendedVerbs.
func runUnattended(p platform, sc script) outcome {
	ran := 0
	o := withSiteOn(p, sc.config, func(s *site) {
		u := s.leaveUnattended()
		defer u.mtas.stopping.Store(true)
		for _, n := range u.servers {
			defer u.endDegradation(n.Name)
		}
		for _, st := range sc.steps {
			ran++
			u.play(st)
		}
		u.conclude()
	})
	o.ran = ran
	return o
}

func (s *site) leaveUnattended() *unattendedSite {
	for _, n := range s.servers[:s.config.replicas()] {
		s.mustOperate("backend", "replica", "auto", n.Server, "--after", autoWait.String())
	}
	u := &unattendedSite{site: s, mtas: s.startMTAs(), off: map[string]bool{}, suspended: map[string]bool{},
		degraded: map[string][]func(){}, unreadable: map[string]bool{}}
	u.run(5 * time.Second) // the frontends confirm the setting, which no command shows
	u.expectProtected()
	return u
}

func (u *unattendedSite) play(st step) {
	fmt.Fprintf(&u.log, "%6.1f %s\n", time.Since(u.began).Seconds(), st)
	last := st[len(st)-1]
	number, _ := strconv.Atoi(last)

	switch st[0] {
	case "run":
		u.run(time.Duration(number) * time.Second)
	case "lead":
		if !await(finalLimit, func() bool { return u.leader() == last || u.operate("cluster", "transfer", last) }) {
			fail(brokenTest, last+" does not become the leader")
		}
		u.expectProtected()
	case "lose", "destroy":
		u.lose(st, u.hosts(last))
	case "isolate", "suspend", "delay", "drop":
		for _, host := range u.hosts(st[1]) {
			u.impair(st, host)
		}
	case "stall":
		u.server(last).endSync()
	case "restore":
		u.restore(u.hosts(last))
	case "hang-storage", "lock-users", "block-witness":
		u.degrade(st)
	case "lose-list":
		u.loseList(u.server(last))
	case "stall-client":
		u.platform.stallClient(u.site, u.people[last])
	case "limit-outages":
		u.outageLimit = time.Duration(number) * time.Second
	case "await-step":
		u.awaitStep(last)
	default:
		u.expect(st[0], last)
	}
}

func (u *unattendedSite) expect(verb, last string) {
	number, _ := strconv.Atoi(last)
	switch verb {
	case "expect-critical":
		u.expectCritical(u.server(last))
	case "expect-finding":
		u.expectFinding(last)
	case "expect-failover":
		u.expectFailover(u.server(last))
	case "expect-failovers":
		if count := len(u.failovers()); count != number {
			fail(misplaced, fmt.Sprint("there were ", count))
		}
	case "expect-refusal":
		u.expectRefusal(last)
	case "expect-unused":
		u.expectUnused(u.server(last))
	case "expect-mail":
		u.expectMail()
	case "expect-protected":
		u.expectProtected()
	default:
		fail(brokenTest, verb+" does not apply to a site without an operator")
	}
}

// hosts returns those of a list that the site has.
func (u *unattendedSite) hosts(list string) []string {
	return slices.DeleteFunc(slices.Clone(allHosts), func(host string) bool {
		exists := u.runsNode(host) || u.server(host) != nil
		return !exists || list != "all" && !slices.Contains(strings.Split(list, ","), host)
	})
}

// run checks often, because a rejoin would recover the mail that a failover has left behind.
func (u *unattendedSite) run(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(min(time.Until(end), 3*time.Second))
		u.checkHomes()
		u.checkOutages()
	}
}

func (u *unattendedSite) lose(st step, hosts []string) {
	hosts = slices.DeleteFunc(hosts, func(host string) bool { return u.off[host] })
	for _, host := range hosts {
		u.network.PowerOff(host)
	}

	for _, host := range hosts {
		u.off[host], u.suspended[host], u.faults[host] = true, false, st
		defer u.endDegradation(host)
		if u.runsNode(host) {
			must(u.cluster.Kill(host))
		}
		if n := u.server(host); n != nil {
			n.endSync()
			n.Kill()
			n.hung = false
			if st[0] == "destroy" {
				n.erase()
			}
		}
	}
}

func (u *unattendedSite) impair(st step, host string) {
	if u.off[host] {
		return
	}
	named := u.hosts(st[len(st)-1])

	switch st[0] {
	case "isolate":
		u.network.Cut(host, slices.DeleteFunc(u.hosts("all"), func(other string) bool { return slices.Contains(named, other) })...)
		u.faults[host] = st
	case "drop":
		u.network.CutOneWay(host, named...)
	case "delay":
		u.network.DelayGreetings(host, greetingDelay)
	case "suspend":
		if n := u.server(host); n != nil && n.up() {
			n.endSync()
			must(n.Pause())
			n.hung = true
		}
		if u.runsNode(host) && !u.suspended[host] {
			must(u.cluster.Pause(host))
		}
		u.suspended[host], u.faults[host] = true, st
	}
}

// restore ends the faults of hosts, and waits for no node.
func (u *unattendedSite) restore(hosts []string) {
	for _, host := range hosts {
		u.endDegradation(host)
		must(u.network.PowerOn(host))
		u.network.Reconnect(host)
		u.network.DelayGreetings(host, 0)
		switch {
		case !u.runsNode(host):
		case u.off[host]:
			must(u.cluster.Launch(host))
		case u.suspended[host]:
			must(u.cluster.Resume(host))
		}
		u.off[host], u.suspended[host] = false, false
		delete(u.faults, host)

		if n := u.server(host); n != nil {
			u.wake(n)
		}
	}
	u.repeatPushes()
}

func (u *unattendedSite) wake(n *server) {
	if n.hung {
		must(n.Resume())
		n.hung = false
	} else if !n.Running() {
		u.applySysctl(n)
		must(n.Start())
		n.pushDue = true
	}
	n.startSync()
}

func (u *unattendedSite) repeatPushes() {
	for _, n := range u.servers {
		if n.pushDue {
			u.push(n)
		}
	}
}
