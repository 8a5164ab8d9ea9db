package operations

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"murder/test/kit/seed"
)

// unattendedVerbs are the steps of a site with automatic failover and no operator, with the number of their arguments.
// A script has either these or verbs. HOSTS is a list with commas.
var unattendedVerbs = map[string]int{
	"run":  1, // SECONDS
	"lead": 1, // COORDINATOR

	"lose":    1, // HOSTS lose power at the same moment
	"destroy": 1, // the same, and Cyrus loses its disks
	"isolate": 1, // HOSTS reach only each other, and their clients
	"suspend": 1, // HOSTS
	"delay":   1, // HOSTS greet slowly
	"drop":    2, // the packets from HOSTS to HOSTS
	"stall":   1, // the sync_client of SERVER
	"restore": 1, // HOSTS, or all

	"hang-storage":  1, // SERVER
	"lock-users":    2, // SERVER USERS
	"block-witness": 1, // the agent of SERVER cannot write its records
	"lose-list":     1, // SERVER restarts without its list of mailboxes
	"stall-client":  1, // USER has a session that does not read a mailbox's updates
	"await-step":    1, // of a failover

	"limit-outages": 1, // SECONDS that a user may go without mail from now on, or 0 for any time

	"expect-critical":  1, // SERVER
	"expect-finding":   1, // KIND in doctor
	"expect-failover":  1, // SERVER
	"expect-failovers": 1, // COUNT, since the start
	"expect-refusal":   1, // a key of refusals
	"expect-unused":    1, // SERVER stores no deferred mail
	"expect-mail":      0, // for each user
	"expect-protected": 0,
}

func (s script) unattended() bool {
	return slices.ContainsFunc(s.steps, func(st step) bool {
		_, is := unattendedVerbs[st[0]]
		return is
	})
}

var (
	cyrusHosts = []string{"be1", "be2", "be3", "be4"}
	allHosts   = slices.Concat(coordinators, frontends, cyrusHosts)
)

// faultWriter writes a random script of unattendedVerbs.
type faultWriter struct {
	script
	random *rand.Rand
}

func newFaultWriter(from uint64) *faultWriter {
	w := &faultWriter{random: seed.From(from)}
	w.config = config{"hosts": "agents", "replicas": "2", "sync": w.oneOf("prefer", "prefer", "require")}
	w.add("lead", w.oneOf(coordinators...))
	return w
}

func (w *faultWriter) add(words ...string)          { w.steps = append(w.steps, words) }
func (w *faultWriter) oneOf(words ...string) string { return words[w.random.IntN(len(words))] }
func (w *faultWriter) run(least, most int) {
	w.add("run", fmt.Sprint(least+w.random.IntN(most-least+1)))
}

// group returns hosts that fail together: a zone, or a server and perhaps the other guests of its hypervisor.
func (w *faultWriter) group() string {
	server, frontend, coordinator := w.oneOf(cyrusHosts...), w.oneOf(frontends...), w.oneOf(coordinators...)
	return w.oneOf("c1,f1,be1,be2", "c2,f2,be3,be4", "c1,f1,be1,be4", server, server+","+frontend,
		server+","+frontend+","+coordinator, frontend, coordinator)
}

// dropSome drops the packets between hosts and about two thirds of the others, in one direction.
func (w *faultWriter) dropSome(hosts string) {
	others := slices.DeleteFunc(slices.Clone(allHosts), func(host string) bool {
		return strings.Contains(hosts, host) || w.random.IntN(3) == 0
	})
	switch {
	case len(others) == 0:
	case w.random.IntN(2) == 0:
		w.add("drop", hosts, strings.Join(others, ","))
	default:
		w.add("drop", strings.Join(others, ","), hosts)
	}
}

// generatePartitions has overlapping partitions, pauses and power cuts. Many begin or end at about the time of a failover.
func generatePartitions(from uint64) script {
	w := newFaultWriter(from)
	for range 3 {
		for range 1 + w.random.IntN(2) {
			if verb := w.oneOf("isolate", "isolate", "suspend", "lose", "drop"); verb == "drop" {
				w.dropSome(w.group())
			} else {
				w.add(verb, w.group())
			}
			span := [][2]int{{1, 15}, {19, 26}, {27, 45}}[w.random.IntN(3)]
			w.run(span[0], span[1])
		}

		if w.random.IntN(3) == 0 {
			w.add("restore", w.group())
			w.run(5, 30)
		}
		w.add("restore", "all")
		w.run(1, 30)
	}
	return w.script
}

// generateGrayFailures has faults of hosts that keep running. Mail for a protected pair must flow again without their repair.
func generateGrayFailures(from uint64) script {
	w := newFaultWriter(from)
	w.config["sync"] = "prefer" // require defers mail until the old server has rejoined
	pair := [][2]string{{"be1", "be3"}, {"be2", "be4"}}[w.random.IntN(2)]
	w.grayFailure(pair[0], pair[1], 1)

	if w.random.IntN(4) == 0 {
		w.lostTakeover(pair[1], pair[0])
	} else {
		w.grayFailure(pair[1], pair[0], 2)
	}
	return w.script
}

// grayFailure weakens a pair, and then lets its backend fail. Another node may fail during the takeover.
func (w *faultWriter) grayFailure(backend, replica string, failovers int) {
	w.add("limit-outages", "60")
	second := ""
	switch coordinator := w.oneOf(coordinators...); w.random.IntN(6) {
	case 0:
		w.add("block-witness", replica)
	case 1:
		w.add("drop", coordinator, replica)
	case 2:
		w.add("drop", replica, coordinator)
	case 3:
		w.add("stall-client", w.oneOf(userNames[:3]...))
	default:
		second = w.oneOf(coordinator, coordinator, w.oneOf(frontends...))
	}
	w.run(40, 60)
	w.add("expect-protected")

	w.add(w.oneOf("hang-storage", "lose-list", "lose", "suspend"), backend)
	w.run(5, 5)
	w.add("expect-critical", backend)
	if second != "" {
		w.add("limit-outages", "120") // a new leader starts its wait again
		w.run(5, 20)
		w.add(w.oneOf("lose", "suspend"), second)
	}

	w.run(55, 55)
	w.add("expect-mail")
	w.add("expect-failovers", fmt.Sprint(failovers))
	w.add("restore", "all")
	w.add("expect-protected")
}

// lostTakeover loses the replica during a takeover. Users who have switched must wait for it, so only doctor is checked.
func (w *faultWriter) lostTakeover(backend, replica string) {
	w.add("limit-outages", "0")
	w.add("lose", backend)
	w.run(20, 26)
	w.add(w.oneOf("lose", "suspend"), replica)
	w.run(1, 20)
	w.add("restore", backend)
	w.run(60, 60)
}

// generateBadLinks has slow hosts, short pauses, and bad links of a coordinator and a frontend. Every backend keeps working.
func generateBadLinks(from uint64) script {
	w := newFaultWriter(from)
	for range 3 {
		w.dropSome(w.oneOf(coordinators...))
		if w.random.IntN(2) == 0 {
			w.dropSome(w.oneOf(frontends...))
		}
		if w.random.IntN(2) == 0 {
			w.add("delay", w.group())
		}
		w.run(15, 45)

		w.add("suspend", w.group())
		w.run(1, 10)
		w.add("restore", "all")
		w.run(3, 20)
	}
	return w.script
}
