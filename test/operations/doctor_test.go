//go:build cyrus || sim

package operations

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/internal/cyrustool"
)

// doctor follows the steps of all findings, and returns those that show that the site is not clean yet.
func (s *site) doctor() (problems []string) {
	findings, err := query[[]admin.Finding](s, "doctor")
	if err != nil {
		return []string{err.Error()}
	}

	var list []advice
	var open []admin.Finding
	for _, f := range findings {
		if f.Kind == "quorum" && !s.config.hasHosts() || f.Kind == "backup" || f.Kind == "mail-backup" && f.Verdict == "unconfigured" { // one coordinator, and no scheduled backups
			continue
		}
		text := fmt.Sprintf("%s %s %s: %s -> %s", f.Level, f.Kind, f.Subject, f.Detail, f.Next)
		s.note("doctor: " + text)

		s.separate(f)
		s.repairSpool(f)
		s.followJobError(f)
		s.repairReplica(f)
		list = append(list, s.followSteps(f)...)
		if f.Level == admin.LevelProblem {
			problems, open = append(problems, text), append(open, f)
		} else if f.Kind == "incomplete" { // the comparison may still find one
			problems = append(problems, text)
		}
	}
	s.repairInboxes(open)
	if slices.ContainsFunc(open, func(f admin.Finding) bool { return f.Kind == "mail-backup" }) {
		s.backUp()
	}
	s.follow(append(list, s.adviceOnMoves()...))
	return problems
}

// followSteps runs Cyrus's tools on their hosts, and returns the repairs that are commands of murderctl.
func (s *site) followSteps(f admin.Finding) (list []advice) {
	condition := ""
	for _, step := range f.Steps {
		condition = cmp.Or(step.Condition, condition)
		if condition == admin.IfLost { // here it always returns
			break
		}

		if line, isTool := strings.CutPrefix(step.Command, cyrustool.Prefix); isTool {
			if n, words := s.server(step.Host), shellWords(line); n != nil && n.up() {
				s.tool(n, words[0], words[1:]...)
			}
			continue
		}

		if !repairs.MatchString(step.Command) || f.Kind == "zone-down" { // each backend has its own finding
			continue
		}
		a := advice{args: shellWords(step.Command)[1:], conditional: strings.HasPrefix(condition, "if ")}
		if at := slices.Index(a.args, "--holder"); at >= 0 { // followOne judges which backend has the mail
			a.args[at+1] = "SERVER"
		}
		if f.Verdict != "ahead" || !a.is("mailbox", "delete-copy") { // repairReplica judges that
			list = append(list, a)
		}
	}
	return list
}

var shellWord = regexp.MustCompile(`'[^']*'|\S+`)

// shellWords splits a command. No name in these tests has a quote.
func shellWords(line string) (words []string) {
	for _, word := range shellWord.FindAllString(line, -1) {
		words = append(words, strings.Trim(word, "'"))
	}
	return words
}

// repairReplica does the steps that need a look at the servers.
func (s *site) repairReplica(f admin.Finding) {
	n := s.server(f.Subject)
	if n == nil {
		return
	}

	// For a reused name, it follows "If a name was reused" in docs/runbooks/failover.md.
	discard := f.Verdict == "ahead" && !n.lostData || f.Verdict == "name-reused" && !n.stalled
	// A rejoin does not reverse direct replication.
	setUp := !n.replicates && slices.Contains([]string{"behind", "coordinator-down", "nothing-sent", "not-connected"}, f.Verdict)
	if !discard && !setUp {
		return
	}

	names := strings.Join(f.Names, " ")
	switch _, replica := s.role(n); {
	case replica == nil:
	case setUp:
		s.setReplica(n, replica)
	case f.Verdict == "ahead":
		s.checkAndDiscard(replica, inboxName.FindString(names))
	default:
		s.checkAndDiscard(replica, cmp.Or(deletedTree.FindString(names), inboxName.FindString(names)))
	}
}

// followJobError acts on the error of a move or a return that a finding quotes. A job stores that only as text.
func (s *site) followJobError(f admin.Finding) {
	s.replaceEmptied(f)
	s.dropMissedDeletion(f)

	// That page recommends --force for what a return has left. Earlier releases say so themselves.
	forceable := strings.Contains(f.Detail+f.Next, "failover.md#if-data-stays-on-the-old-server") || strings.Contains(f.Detail, "--force")
	if _, left, ok := strings.Cut(f.Detail, "the last return has left "); ok {
		f.Detail = left
	}
	n, name := s.server(f.Subject), cmp.Or(frozenName.FindString(f.Detail), inboxName.FindString(f.Detail))
	if n == nil || name == "" || !forceable {
		return
	}

	if strings.Contains(f.Detail, "cannot confirm the owner") { // "For the same person, restore from these files"
		s.copyByHand(n, name)
	}
	s.checkAndDiscard(n, cmp.Or(deletedTree.FindString(f.Detail), name))
}

// awaitOneProblem checks that doctor shows a dead host as the outage of its backend, and never advises removing its agent.
func (s *site) awaitOneProblem(n *server) {
	if !s.config.is("hosts", "agents") || s.faults[n.Name] == nil { // the shrinker has dropped the fault
		return
	}

	var out string
	found := await(resumeLimit, func() bool {
		out, _, _ = s.murderctl("doctor")
		if strings.Contains(out, "node remove") {
			fail(unhealthy, "doctor advises a removal:\n"+out)
		}
		return strings.Contains(out, "problem backend "+n.Server+": is down")
	})

	s.note(out)
	if !found || !strings.Contains(out, "\n1 to check") || !strings.Contains(out, "does not respond either") {
		fail(unhealthy, "a dead host is not one problem:\n"+out)
	}
}
