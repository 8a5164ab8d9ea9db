package console

import (
	"cmp"
	"fmt"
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
	Detail                 string
	Steps                  []admin.Step
	Since                  time.Time
	Users                  int
	Count                  int // of the findings that it stands for
	Joined                 bool
}

// kinds words several findings of a kind (%s is their number), and what one means for users.
var kinds = map[string]struct{ many, impact string }{
	"backend":     {"%s backends have problems", ""},
	"certificate": {"%s certificates need attention", ""},
	"backup":      {"Scheduled backups to %s directories are failing", ""},
	"capacity":    {"%s limits of the backends are near", ""},
	"conflict":    {"%s mailboxes are claimed by two backends", "Both copies are kept until you decide."},
	"cut-rename":  {"%s renames may have been interrupted", ""},
	"disk":        {"%s disks need attention", ""},
	"fence":       {"The failovers of %s backends need attention", ""},
	"mail-backup": {"The mail backups have %s problems", ""},
	"missing":     {"%s backends lack mailboxes", "Mail for those mailboxes is deferred."},
	"node":        {"%s nodes need attention", ""},
	"replica":     {"The replication of %s backends needs attention", ""},
	"sign-on":     {"%s authentication servers are unreachable", ""},
	"options":     {"Cyrus's options need attention in %s pairs", ""},
	"slow-disk":   {"%s coordinators have slow disks", ""},
	"spool":       {"%s spool directories are not writable", "It defers all mail."},
	"stalled":     {"The copies of the map on %s nodes have stalled", "New and moved mailboxes are unknown there."},
	"trace":       {"%s frontends cannot save their trace records", ""},
	"transfer":    {"%s moves are stuck", "Mail for it is deferred."},
	"unconfirmed": {"%s changes were not confirmed to their backends", ""},
	"version":     {"%s nodes run an incompatible version", ""},
	"zone":        {"The layout of the zones has %s weaknesses", ""},
	"zone-down":   {"%s zones do not respond", ""},

	"unregistered": {"%s servers were never registered", ""},
}

func findingTrouble(f admin.Finding, s admin.Status) trouble {
	t := trouble{Urgency: f.Urgency, Kind: f.Kind, Subject: f.Subject, Title: f.Title, Detail: sentence(f.Detail),
		Steps: f.Steps, Since: f.Since, Users: f.Users, Impact: f.Impact, Count: 1}

	switch {
	case s.ClusterID == "" && f.Kind == "node":
		t.Impact, t.Detail = "It serves no clients until it joins or creates one.", sentence(s.Problem)
	case f.Kind == "quorum" && f.Urgency == admin.UrgencyNow:
		t.Impact = "No mailbox can be created, renamed or shared. Reading and delivering mail need no leader, but can wait behind such a change."
	case f.Subject != "":
		t.Impact = cmp.Or(f.Impact, kinds[f.Kind].impact)
	case f.Mailboxes > 0: // stands for those that the admin API does not list
		t.Count = f.Mailboxes
	}
	return t
}

// stepView is a step as a page shows it.
type stepView struct{ Text, Command string }

// Next words the steps.
func (t trouble) Next() (list []stepView) {
	for i, s := range t.Steps {
		text := s.Lead()
		switch {
		case i == 0 && text == "":
			text = "Next, run"
		case i == 0:
			text = "Next: " + text
		case s.Condition == "":
			text = "Then " + cmp.Or(text, "run")
		default:
			first := []rune(text)
			text = strings.ToUpper(string(first[:1])) + string(first[1:])
		}
		list = append(list, stepView{text, s.Command})
	}
	return list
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
	all := trouble{Urgency: first.Urgency, Kind: first.Kind, Joined: true, Detail: "For example " + cmp.Or(first.Subject, first.Kind) + ", " + first.Detail}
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
