//go:build cyrus || sim

package operations

import (
	"maps"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/imapline"
)

// separate follows "Duplicate unique IDs" in docs/runbooks/recovery.md, if a finding is about a mailbox and a deleted one.
// A restored backend's sync_client causes such twins: when a replica replaces an empty mailbox, it does not check whether the
// new ID is in use (Cyrus 3.6 to 3.12: sync_support.c, sync_apply_mailbox).
func (s *site) separate(f admin.Finding) {
	if f.Verdict != "shared-files" {
		return
	}
	deleted, name, records := f.Names[len(f.Names)-2], f.Names[len(f.Names)-1], s.records()
	n := s.server(records[name].server)
	if n == nil || !strings.Contains(deleted, "DELETED.") || records[deleted].server != n.Server || !s.inUse(n) {
		return
	}

	quoted := func(name string) string { return imapline.Quote(s.externalName(name)) }
	old, copied := quoted(name), quoted(name+"-new")
	commands := []string{"CREATE " + copied, "SETACL " + copied + " cyrus lrswipkxtea", "SETACL " + old + " cyrus lrswipkxtea",
		"SELECT " + old, "COPY 1:* " + copied, "UNSELECT"}
	for _, other := range slices.Sorted(maps.Keys(records)) {
		if records[other].state != "active" { // the operator first finishes the recovery
			return
		}
		if sub, below := strings.CutPrefix(other, name+"."); below && !strings.ContainsAny(sub, ".#") {
			commands = append(commands, "RENAME "+quoted(other)+" "+quoted(name+"-new."+sub))
		}
	}
	s.doOnServer(step{"expire"}, n) // the nightly job comes before the operator
	s.checkDisks()
	commands = append(commands, "LOCALDELETE "+old, "LOCALDELETE "+quoted(deleted), "RENAME "+copied+" "+old)
	s.with(n.addr(cyrus.IMAPPort), "cyrus", func(c session) {
		for _, command := range commands {
			if s.note(command); !c.change(command) {
				return
			}
		}
	})
	s.push(n)
}
