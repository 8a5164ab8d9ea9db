package console

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
)

// joinAbove is how many findings of one kind get a line each. More become one line, so that they hide nothing else.
const joinAbove = 3

// A trouble is one line of the list of things to do.
type trouble struct {
	Urgency, Kind, Subject string
	Title                  string // what is wrong
	Impact                 string // who is affected
	Detail, Advice         string
	Command                string
	Failover               admin.Offer // comes before Advice
	Since                  time.Time
	Users                  int
	Count                  int // of the findings that it stands for
	Joined                 bool
}

// kinds words the findings: one subject (%s), several (%s is their number), and what it means for users.
var kinds = map[string]struct{ one, many, impact string }{
	"backend":     {"%s has a problem", "%s backends have problems", ""},
	"certificate": {"A certificate needs attention (%s)", "%s certificates need attention", ""},
	"backup":      {"Scheduled backups to %s are failing", "Scheduled backups to %s directories are failing", ""},
	"conflict":    {"%s is claimed by two backends", "%s mailboxes are claimed by two backends", "Both copies are kept until you decide."},
	"cut-rename":  {"%s may be lost in an interrupted rename", "%s renames may have been interrupted", ""},
	"disk":        {"A disk needs attention (%s)", "%s disks need attention", ""},
	"fence":       {"The failover of %s needs attention", "The failovers of %s backends need attention", ""},
	"missing":     {"%s lacks some of its mailboxes", "%s backends lack mailboxes", "Mail for those mailboxes is deferred."},
	"node":        {"Node %s needs attention", "%s nodes need attention", ""},
	"replica":     {"The replication of %s needs attention", "The replication of %s backends needs attention", ""},
	"sign-on":     {"The authentication server %s is unreachable", "%s authentication servers are unreachable", ""},
	"options":     {"Cyrus's options need attention in the pair of %s", "Cyrus's options need attention in %s pairs", ""},
	"slow-disk":   {"The disk of %s is slow", "%s coordinators have slow disks", ""},
	"spool":       {"A frontend cannot write to its spool %s", "%s spool directories are not writable", "It defers all mail."},
	"stalled":     {"The copy of the map on %s has stalled", "The copies of the map on %s nodes have stalled", "New and moved mailboxes are unknown there."},
	"transfer":    {"The move of %s is stuck", "%s moves are stuck", "Mail for it is deferred."},
	"unconfirmed": {"%s may not exist on its backend", "%s changes were not confirmed to their backends", ""},
	"version":     {"Node %s runs an incompatible version", "%s nodes run an incompatible version", ""},
	"zone":        {"Zone %s is a single point of failure", "The layout of the zones has %s weaknesses", ""},
	"zone-down":   {"Zone %s does not respond", "%s zones do not respond", ""},

	"unregistered": {"Server %s was never registered", "%s servers were never registered", ""},
}

var (
	// A finding's next step is either a command or a sentence that may mention several, some of them destructive.
	// Only the former is offered for copying.
	oneCommand = regexp.MustCompile(`^(murderctl|murderd|systemctl|journalctl)( ([^ ,;:()']|'[^']*'|\\')+)*$`)
	prose      = regexp.MustCompile(` (and|or|then|if|it|the|to) `)
	quoted     = regexp.MustCompile(`'[^']*'`)
)

func isCommand(next string) bool {
	return oneCommand.MatchString(next) && !prose.MatchString(quoted.ReplaceAllString(next, "_")+" ")
}

func findingTrouble(f admin.Finding, s admin.Status) trouble {
	t := trouble{Urgency: f.Urgency, Kind: f.Kind, Subject: f.Subject, Detail: sentence(f.Detail), Since: f.Since, Users: f.Users, Impact: f.Impact, Count: 1}
	kind, known := kinds[f.Kind]
	node, _ := s.Member(f.Subject)
	switch {
	case s.ClusterID == "" && f.Kind == "node":
		t.Title, t.Impact, t.Detail = s.Node+" is not a member of a cluster yet", "It serves no clients until it joins or creates one.", sentence(s.Problem)
	case f.Kind == "quorum" && f.Urgency == admin.UrgencyNow:
		t.Title, t.Impact = "The cluster has no leader", "No mailbox can be created, renamed or shared. Reading and delivering mail need no leader, but can wait behind such a change."
		if s.VotersUp < s.Quorum {
			t.Title = "The cluster has lost its quorum"
		}
	case f.Kind == "quorum" && s.Voters == 1:
		t.Title = "The cluster has only one voting coordinator"
	case f.Kind == "quorum":
		t.Title = "Folder changes stop if a coordinator fails"
	case f.Kind == "node" && node.Error != "" && node.Role != "":
		t.Title = strings.ToUpper(node.Role[:1]) + node.Role[1:] + " " + f.Subject + " is down"
	case f.Kind == "node" && node.Error != "":
		t.Title = "Node " + f.Subject + " is down"
	case f.Kind == "node" && f.Urgency == admin.UrgencyNote:
		t.Title = "Node " + f.Subject + " is out of service"
	case f.Kind == "backup" && f.Subject == "":
		t.Title = "No backups are scheduled"
	case f.Kind == "replica" && f.Subject == "":
		t.Title = "Replication needs a quorum"
	case f.Kind == "backend" && strings.HasPrefix(f.Detail, "is slow"):
		what, why, _ := strings.Cut(f.Detail, ": ")
		t.Title, t.Detail = f.Subject+" "+what, sentence(why)
	case f.Kind == "replica" && strings.Contains(f.Detail, f.Subject+" has no working replica: "):
		t.Title = f.Subject + " has no working replica"
		_, t.Detail, _ = strings.Cut(t.Detail, t.Title+": ")
	case f.Kind == "replication-refused" && strings.HasPrefix(f.Detail, "sync_client"):
		t.Title = f.Subject + " cannot replicate a change"
	case f.Kind == "replication-refused":
		t.Title = "The replica of " + f.Subject + " refuses a change"
	case f.Kind == "zone" && f.Subject == "":
		t.Title = "Some hosts have no zone"
	case f.Kind == "agent":
		t.Title = "Agents would protect backends from a failed coordinator"
	case f.Kind == "configuration":
		t.Title = "The running settings differ from the files"
	case f.Kind == "open-files":
		t.Title = "The limit on open files is too low"
	case f.Kind == "version" && f.Subject == "":
		t.Title = "The nodes run different versions"
	case known && f.Subject != "":
		t.Title, t.Impact = fmt.Sprintf(kind.one, f.Subject), cmp.Or(f.Impact, kind.impact)
	case f.Subject == "" && f.Mailboxes > 0: // stands for those that the admin API does not list
		t.Title, t.Count = "Further findings: "+f.Kind, f.Mailboxes
	default:
		t.Title = strings.TrimSuffix("Check "+f.Kind+": "+f.Subject, ": ")
	}

	first, otherwise, _ := strings.Cut(f.Next, "; if ")
	switch {
	case isCommand(f.Next):
		t.Command = f.Next
	case isCommand(first) && (f.Kind == "replica" || f.Kind == "fence"):
		t.Advice, t.Command = "run this command; if "+otherwise, first
	case f.Kind == "node" || f.Kind == "quorum":
		t.Advice, t.Command = f.Next, "murderctl node list"
	case f.Subject != "" && (f.Kind == "unconfirmed" || f.Kind == "cut-rename"):
		t.Advice, t.Command = f.Next, admin.Suggest("mailbox history", f.Subject)
	default:
		t.Advice, t.Command = f.Next, "murderctl doctor"
	}
	return t
}

// troubles lists what needs an operator, the most urgent first. The line about a failing backend comes from the list of
// backends, so that it agrees with the table below it.
func (c *Console) troubles(findings []admin.Finding, backends []backendView, s admin.Status) (list []trouble) {
	failing := make(map[string]bool)
	for _, b := range backends {
		if b.Verdict.Failing() {
			list, failing[b.Server] = append(list, c.backendTrouble(b, findings)), true
		}
	}
	for _, f := range admin.WithoutRepeats(findings) {
		switch {
		case f.Kind == "backend" && failing[f.Subject]:
		case f.Kind == "quorum" && f.Urgency == admin.UrgencyToday && s.VotersUp < s.Voters: // the line about the voter says so
		default:
			list = append(list, findingTrouble(f, s))
		}
	}
	order := []string{admin.UrgencyNow, admin.UrgencyToday, admin.UrgencyNote}
	slices.SortStableFunc(list, func(a, b trouble) int {
		return cmp.Compare(slices.Index(order, a.Urgency), slices.Index(order, b.Urgency))
	})
	return list
}

// join replaces many troubles of one kind and urgency by one.
func join(list []trouble) (joined []trouble) {
	groups := make(map[[2]string][]trouble)
	for _, t := range list {
		groups[[2]string{t.Kind, t.Urgency}] = append(groups[[2]string{t.Kind, t.Urgency}], t)
	}
	for _, t := range list {
		key := [2]string{t.Kind, t.Urgency}
		switch group := groups[key]; {
		case len(group) > joinAbove:
			joined = append(joined, joinGroup(group))
			delete(groups, key)
		case len(group) > 0:
			joined = append(joined, t)
		}
	}
	return joined
}

func joinGroup(group []trouble) trouble {
	first := group[0]
	all := trouble{Urgency: first.Urgency, Kind: first.Kind, Joined: true, Command: "murderctl doctor", Detail: "For example " + cmp.Or(first.Subject, first.Kind) + ", " + first.Detail}
	seen := make(map[string]bool) // several nodes may report the same subject
	for _, t := range group {
		if t.Subject == "" || !seen[t.Subject] {
			all.Count, all.Users, seen[t.Subject] = all.Count+t.Count, all.Users+t.Users, true
		}
	}
	if all.Title = first.Title; all.Count > 1 {
		all.Title = fmt.Sprintf(cmp.Or(kinds[all.Kind].many, "%s findings of one kind"), num(all.Count))
	}
	if all.Kind == "backend" && all.Users > 0 {
		all.Impact = "This affects " + count(all.Users, "user", "users") + "."
	}
	return all
}
