//go:build cyrus

package differential

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"murder/test/kit/harness"
	"murder/test/kit/safety"
	"murder/test/kit/seed"
)

var layouts = map[string]layout{
	"slash-domains":      {unix: true, virtual: true},
	"IMAP4rev2":          {unix: true, rev2: true},
	"dot":                {},
	"slash-crossdomains": {unix: true, virtual: true, options: map[string]string{"crossdomains": "true"}},
	"dot-crossdomains":   {virtual: true, options: map[string]string{"crossdomains": "true", "crossdomains_onlyother": "true"}},
}

// Each layout runs with a fixed seed, and three times as many steps in the long form.
func TestRandomCommands(t *testing.T) {
	t.Parallel()
	for name, l := range layouts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, g := newSite(t, l), newGenerator(l, seed.From(uint64(len(name))))
			for i := range harness.Repeat(500, 1500) {
				if g.IntN(12) == 0 {
					s.compareDelivery(t, i, g)
				} else if st := g.step(); s.compare(t, i, st) && st.creates != (mailbox{}) {
					g.known = append(g.known, st.creates)
				}
			}
			for _, m := range g.known { // every message is in the same mailbox
				name := g.nameFor(admin, m)
				s.compare(t, -1, step{user: admin, command: fmt.Sprintf("SETACL %q %s +r", name, admin)})
				s.compare(t, -1, step{user: admin, command: fmt.Sprintf("STATUS %q (MESSAGES)", name)})
			}
		})
	}
}

func (s *site) compareDelivery(t *testing.T, i int, g *generator) {
	from, to := g.envelope()
	message := fmt.Sprintf("Message-ID: <%d@example.org>\r\n\r\n%s\r\n", i, strings.Repeat("x", pick(g, 10, 8189, 9000)))
	if ours, single := s.ours.deliver(from, message, to...), s.single.deliver(from, message, to...); !slices.Equal(ours, single) {
		t.Errorf("%sstep %d: from %s to %q:\n ours   %v\n single %v", safety.If(!t.Failed() && !deferred(ours) && !deferred(single)), i, from, to, ours, single)
	}
}

func deferred(codes []int) bool {
	return slices.ContainsFunc(codes, func(code int) bool { return code/100 == 4 })
}

// compare runs a step on both sides, and reports whether it succeeded.
func (s *site) compare(t *testing.T, i int, st step) bool {
	ours := s.askFrontend(st)
	if intendedRefusal(st, ours) {
		return false
	}
	single := s.askCyrus(st)
	if hiddenMailbox(st, ours, single) {
		return false
	}
	stale := staleSubscriptions(st, slices.Concat(ours.Lines, single.Lines))
	a, b := s.canonical(st, ours, stale), s.canonical(st, single, stale)
	if ours.Status == single.Status && slices.Equal(a, b) {
		return ours.Status == "OK"
	}
	// After an earlier failure, which may be a temporary refusal, the two sides no longer have the same contents.
	exposed := ours.Status == "OK" && (single.Status != "OK" || len(without(a, b)) > 0)
	t.Errorf("%sstep %d: %s: %s\n ours   %s %s %q\n single %s %s %q", safety.If(exposed && !t.Failed()), i, st.user, st.command,
		ours.Status, ours.Text, without(a, b), single.Status, single.Text, without(b, a))
	if st.changes && (ours.Status == "OK") != (single.Status == "OK") {
		t.FailNow()
	}
	return false
}

func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(line string) bool { return slices.Contains(b, line) })
}
