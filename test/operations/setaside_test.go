//go:build cyrus || sim

package operations

import (
	"regexp"
	"slices"
	"strings"

	"murder/cluster/admin"
)

const undeletedSuffix = "-restored"

var setAsideAdvice = regexp.MustCompile(`restore it with murderctl mailbox undelete: (.*)`)

// noteSetAside remembers the mailboxes that a failover's plan names.
func (s *site) noteSetAside(output string) {
	if match := setAsideAdvice.FindStringSubmatch(output); match != nil {
		s.setAside = append(s.setAside, strings.Split(match[1], ", ")...)
	}
}

// undeleteMissed follows that plan's advice for the folders whose mail a user misses.
func (s *site) undeleteMissed(setAside []string) {
	for _, name := range setAside {
		records := s.records()
		for _, p := range s.everyone() {
			inbox := s.internalName(p.name)
			folder, own := strings.CutPrefix(name, inbox+".")
			renamed := false
			for _, former := range p.former {
				if below, was := strings.CutPrefix(name, s.internalName(former)+"."); was && !own {
					folder, renamed = below, true
				}
			}
			if !own && !renamed || records[inbox].state != "active" {
				continue
			}

			command := []string{"mailbox", "undelete", name}
			if renamed || records[name] != (record{}) { // as its refusal advises
				to := inbox + "." + folder + undeletedSuffix
				if records[to] != (record{}) {
					to += "-recovered"
				}
				command = append(command, "--to", to)
			}
			if !slices.ContainsFunc(s.misses(p), func(m *message) bool { return m.folder == strings.TrimSuffix(folder, "2") }) {
				continue
			}

			// The plan dates a copy that was set aside to 2038. The warning then is about the earlier owner's inbox beside it.
			out, messages, _ := s.murderctl(command...)
			if plan := out + messages; !strings.Contains(plan, "WARNING") || strings.Contains(plan, "2038") {
				s.operate(command...)
			}
		}
	}
}

// undeleteUser restores a set-aside inbox, which has an earlier name if the replica has missed a rename.
func (s *site) undeleteUser(p *person) {
	inbox := s.internalName(p.name)
	restored := s.operate("mailbox", "undelete", inbox, "--all")
	for _, name := range p.former {
		old := s.internalName(name)
		if _, taken := s.records()[old]; !restored && !taken && slices.Contains(s.setAside, old) {
			s.mustOperate("mailbox", "undelete", old, "--all")
			restored = s.operate("mailbox", "rename", s.address(name), s.address(p.name), "--reuse-name")
		}
	}
}

var emptiedMailbox = regexp.MustCompile(`(\S+) is empty, so \S+ on \S+ may be its only copy`)

// replaceEmptied follows docs/runbooks/failover.md for an emptied mailbox whose copy on the new server was set aside.
func (s *site) replaceEmptied(f admin.Finding) {
	n, match := s.server(f.Subject), emptiedMailbox.FindStringSubmatch(f.Detail)
	if n == nil || match == nil || s.records()[match[1]].server != n.Server {
		return
	}

	s.giveUp(n, []string{"mailbox", "remove-record", match[1]}, s.records())
}

var onlyOnReplica = regexp.MustCompile(`the source's replica (\S+) has (\S+), which (\S+) lacks`)

// dropMissedDeletion follows "If the replica is ahead" in docs/runbooks/failover.md, for a deleted folder that stops a move.
func (s *site) dropMissedDeletion(f admin.Finding) {
	match := onlyOnReplica.FindStringSubmatch(f.Detail)
	if match == nil || s.records()[match[2]] != (record{}) {
		return
	}

	replica, backend := s.server(match[1]), s.server(match[3])
	if backend.up() && !backend.stalled && !s.lags(backend) {
		s.checkAndDiscard(replica, inboxName.FindString(match[2]))
	}
}
