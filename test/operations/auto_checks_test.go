//go:build cyrus || sim

package operations

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
)

// The invariants of an unattendedSite, in addition to those of any other.
const (
	misplaced  = "a backend fails over when it must not, or does not when it must"
	stillUsed  = "a frontend keeps storing mail on a server that was replaced"
	unserved   = "a user of a protected pair stays without mail"
	leftBehind = "the server in use lacks an acknowledged message"
)

// These directories have the scripts that test docs/design/replication.md#failover-without-a-power-switch.
const (
	autoOnEachRelease = "testdata/auto/cyrus"     // they depend on how Cyrus locks, fails or rejoins
	autoOnOneRelease  = "testdata/auto"           // they need real hosts: stopped processes, gossip or TLS
	autoSimulated     = "testdata/auto/simulated" // they need nothing that the simulation lacks
)

var unattendedScripts = []string{autoOnEachRelease, autoOnOneRelease, autoSimulated}

// refusals are what doctor says about a dead backend that does not fail over.
var refusals = map[string]*regexp.Regexp{
	"unprotected": regexp.MustCompile(`(?i)the pair was not protected since \d{4}-.* [1-9]\d* messages were acknowledged with one copy`),
	"too-often":   regexp.MustCompile(`failed over 3 times in the last hour`),
}

// giveUp fails, and adds doctor's findings and the backends' events to the account.
func (u *unattendedSite) giveUp(invariant, detail string) {
	findings, _, _ := u.murderctl("doctor")
	events, _, _ := u.murderctl("events", "--kind", "backend", "--limit", "30")
	u.note(findings + events)
	fail(invariant, detail)
}

// homes returns the server of each user. It is empty without a quorum.
func (u *unattendedSite) homes() map[string]*server {
	homes := map[string]*server{}
	for _, id := range coordinators {
		if u.faults[id] != nil || len(homes) > 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		out, _, _ := u.platform.murderctl(ctx, id, []string{"mailbox", "list", "--consistent", "-o", "plain"})
		cancel()

		for line := range strings.Lines(out) {
			for user := range u.people {
				if f := strings.Split(line, "\t"); len(f) >= 3 && f[0] == u.internalName(user) {
					homes[user] = u.server(f[2])
				}
			}
		}
	}
	return homes
}

// checkHomes fails unless each acknowledged message is on its user's present server. So it also fails if two servers acknowledge mail.
func (u *unattendedSite) checkHomes() {
	ledger := u.mtas.acknowledged()
	u.checkCopies(leftBehind, ledger, u.homes())
}

func (u *unattendedSite) checkCopies(invariant string, ledger []acceptance, at map[string]*server) {
	disks := map[*server]map[string]bool{}
	for _, a := range ledger {
		n := at[a.user]
		if n == nil || u.off[n.Name] || u.unreadable[n.Name] {
			continue
		}
		if !disks[n][a.id] {
			disks[n] = n.onDisk()
		}
		if !disks[n][a.id] {
			u.giveUp(invariant, fmt.Sprintf("%s lacks %s of %s, acknowledged at %.1f", n.Name, a.id, a.user, a.at.Sub(u.began).Seconds()))
		}
	}
}

func (u *unattendedSite) expectFailover(n *server) {
	isReplaced := func(p pair) bool { return p.Backend == n.Server && p.State == "returned" }
	if !await(resumeLimit, func() bool { return slices.ContainsFunc(u.pairs(), isReplaced) }) {
		u.giveUp(misplaced, n.Name+" does not fail over")
	}
	u.note(n.Name + " has failed over")

	u.checkHomes()
	if out, _, _ := u.murderctl("status"); !strings.Contains(out, "the replica had all acknowledged mail") {
		fail(untold, "status says:\n"+out)
	}
}

func (u *unattendedSite) expectRefusal(reason string) {
	var backend string
	refused := await(resumeLimit, func() bool {
		findings, _ := query[[]admin.Finding](u.site, "doctor") // the next round tries again
		return slices.ContainsFunc(findings, func(f admin.Finding) bool {
			backend = f.Subject
			return strings.Contains(f.Detail, "does not fail over automatically") && refusals[reason].MatchString(f.Detail)
		})
	})
	if !refused {
		u.giveUp(misplaced, "doctor reports no refusal")
	}

	if reason == "unprotected" {
		if out, messages, _ := u.murderctl("backend", "fail-over", backend, "--is-off"); !refusals[reason].MatchString(out + messages) {
			fail(untold, "the plan says:\n"+out+messages)
		}
	}
}

// expectUnused watches a replica for some seconds. All its new messages must be acknowledged ones, which its backend has sent.
func (u *unattendedSite) expectUnused(n *server) {
	before := n.onDisk()
	u.run(5 * time.Second)
	added := n.onDisk()
	maps.DeleteFunc(added, func(id string, _ bool) bool { return before[id] })

	if !await(stepLimit, func() bool {
		for _, a := range u.mtas.acknowledged() {
			delete(added, a.id)
		}
		return len(added) == 0
	}) {
		fail(stillUsed, fmt.Sprint(n.Name, " has stored ", added))
	}
}

// expectMail waits for a new message for each user, who must then see all acknowledged mail.
func (u *unattendedSite) expectMail() {
	now := time.Now()
	for user, p := range u.people {
		u.mtas.awaitMail(user, now)
		missing := slices.DeleteFunc(u.mtas.acknowledged(), func(a acceptance) bool { return a.user != user || a.at.IsZero() })
		if !await(resumeLimit, func() bool {
			seen := u.inboxOf(p)
			missing = slices.DeleteFunc(missing, func(a acceptance) bool { return seen[a.id] })
			return len(missing) == 0
		}) {
			u.giveUp(hidden, fmt.Sprintf("%s does not see %d messages, such as %s", user, len(missing), missing[0].id))
		}
	}
}

func (u *unattendedSite) inboxOf(p *person) map[string]bool {
	seen := map[string]bool{}
	u.as(p, func(c session) {
		inbox, _ := c.read("EXAMINE", "INBOX")
		for _, id := range inbox.messages {
			seen[id] = true
		}
	})
	return seen
}

// expectProtected waits until all pairs say so. From that moment, each replica must have all acknowledged mail.
func (u *unattendedSite) expectProtected() {
	protected := await(finalLimit, func() bool {
		ledger := u.mtas.acknowledged()
		pairs := slices.DeleteFunc(u.pairs(), func(p pair) bool { return !p.Protected })
		if len(pairs) < u.config.replicas() {
			return false
		}

		replicas := map[string]*server{}
		for user, home := range u.homes() {
			if i := slices.IndexFunc(pairs, func(p pair) bool { return p.Backend == home.Server }); i >= 0 {
				replicas[user] = u.server(pairs[i].Replica)
			}
		}
		u.checkCopies(untrue, ledger, replicas)
		return true
	})
	if !protected {
		u.giveUp(stillOut, fmt.Sprintf("%+v", u.pairs()))
	}
}

// failovers returns the server that each one has replaced.
func (u *unattendedSite) failovers() (replaced []string) {
	out, messages, ok := u.murderctl("events", "--kind", "backend", "--limit", "1000", "-o", "plain")
	if !ok {
		fail(brokenTest, messages)
	}
	for _, match := range regexp.MustCompile(`(be\d)\S*\s+failed over to`).FindAllStringSubmatch(out, -1) {
		replaced = append(replaced, match[1])
	}
	return replaced
}

// conclude restores all hosts. The site must then recover by itself.
func (u *unattendedSite) conclude() {
	u.play(step{"restore", "all"})
	u.run(stepLimit) // a failover may be under way
	u.repeatPushes()
	u.play(step{"expect-protected"})
	u.play(step{"expect-mail"})
	u.checkHomes()

	replaced, byPair := u.failovers(), map[int]int{}
	for _, name := range replaced {
		byPair[slices.Index(cyrusHosts, name)%2]++
	}
	if max(byPair[0], byPair[1]) > 3 {
		fail(misplaced, fmt.Sprint("a pair has failed over more than three times: ", replaced))
	}
	u.note(fmt.Sprintf("%d failovers, %d messages acknowledged", len(replaced), len(u.mtas.acknowledged())))
}
