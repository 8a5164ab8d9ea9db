//go:build cyrus || sim

package operations

import (
	"fmt"
	"slices"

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

	unused := fmt.Sprint(name, "-earlier", s.earlierInboxes)
	renamed := s.operate("mailbox", "rename", s.address(name), s.address(unused))
	if !renamed {
		return
	}

	s.earlierInboxes++
	if inUse {
		s.mustOperate("mailbox", "create", s.address(name), "--reuse-name")
	}
}
