//go:build cyrus || sim

package operations

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
)

// A restored backend's sync_client causes such twins: when a replica replaces an empty mailbox, it does not check whether the
// new ID is in use (Cyrus 3.6 to 3.12: sync_support.c, sync_apply_mailbox).
var deletedTwin = regexp.MustCompile(`(\S*DELETED\.\S+) on (\S+) and (\S+) on (\S+) have the same unique ID`)

// separate follows "Duplicate unique IDs" in docs/runbooks/recovery.md, if a finding is about a mailbox and a deleted one.
func (s *site) separate(finding string) {
	match := deletedTwin.FindStringSubmatch(finding)
	if match == nil || match[2] != match[4] || !s.inUse(s.server(match[2])) {
		return
	}
	n, name, records := s.server(match[2]), match[3], s.records()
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
	commands = append(commands, "LOCALDELETE "+old, "LOCALDELETE "+quoted(match[1]), "RENAME "+copied+" "+old)
	s.with(n.addr(cyrus.IMAPPort), "cyrus", func(c session) {
		for _, command := range commands {
			if s.note(command); !c.change(command) {
				return
			}
		}
	})
	s.push(n)
}
