//go:build cyrus || sim

package operations

import (
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
)

// repairInboxes follows "An inbox was replaced" in docs/runbooks/restore-mail.md, once the rest of the restore is done. The
// operator knows whether a name has had another owner.
func (s *site) repairInboxes(problems []admin.Finding) {
	if slices.ContainsFunc(problems, func(f admin.Finding) bool { return f.Kind != "replaced" }) {
		return
	}

	if len(problems) > 0 {
		s.operate("backend", "check")
	}
	if slices.ContainsFunc(s.pairs(), func(p pair) bool { return p.Lag.Restored || p.Lag.BackendError != "" }) {
		return
	}

	for _, f := range problems {
		for _, name := range ownerNames {
			if s.internalName(name) == f.Subject {
				s.repairInbox(name)
			}
		}
	}
}

func (s *site) repairInbox(name string) {
	owner, inUse := s.people[name]
	if inbox := s.internalName(name); inUse && !owner.mixedUp {
		s.operate("backend", "reconcile", s.records()[inbox].server, "--accept", inbox)
		return
	}

	if inUse && !s.allUp() { // the new inbox could be placed on a backend that hangs
		return
	}

	unused := fmt.Sprint(name, "-earlier", s.earlierInboxes)
	renamed := s.operate("mailbox", "rename", s.address(name), s.address(unused), "--same-user")
	if !renamed {
		return
	}

	s.earlierInboxes++
	if inUse {
		s.createAgain(name)
	}
}

// createAgain gives a user an empty inbox. If a stale copy prevents that, the operator deletes it as doctor advises.
func (s *site) createAgain(name string) {
	create := []string{"mailbox", "create", s.address(name), "--same-user"}
	for _, n := range s.servers {
		_, refusal, created := s.operateWithOutput(create...)
		if created {
			return
		}
		if strings.Contains(refusal, n.Server+" already has") {
			s.checkAndDiscard(n, s.internalName(name))
		}
	}
	s.mustOperate(create...)
}
