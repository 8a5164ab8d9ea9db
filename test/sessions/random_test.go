//go:build cyrus

package sessions

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"murder/test/kit/harness"
	"murder/test/kit/seed"
)

// player is a client that sends random commands while others change its folder.
type player struct {
	*client
	f      *folder
	rand   *rand.Rand
	idling bool
	// doomed: the session may be closed, because it may have lost its backend too often or with a stale snapshot.
	doomed bool
	losses int
	gap    bool // it has not resumed yet
	marks  int
}

// After any commands, changes by others and breaks, a client agrees with the backend or has been closed for a reason, and a
// sequence number has reached the message that it meant.
func (s *site) testRandom(t *testing.T) {
	from := uint64(1) // so that make test-cyrus fails no change for a fault that it has not caused
	if harness.IsLong() {
		from = rand.Uint64()
	}
	r := seed.From(seed.Or(t, from))
	players := make([]*player, 8)
	var folders []*folder
	for i := range players {
		players[i] = &player{f: s.folder(t, 1+r.IntN(12)), rand: r}
		players[i].connect(t)
		folders = append(folders, players[i].f)
	}
	resumed, closed := 0, 0
	for range harness.Repeat(4, 100) {
		kind := r.IntN(4)
		for _, p := range players {
			if p.idling = r.IntN(3) == 0; p.idling {
				p.idle()
			}
			p.gap = true
		}
		if kind == 1 { // and kind 0 does not wait
			s.awaitSnapshots(t, folders...)
		}
		s.barred.Store(r.IntN(2) == 0)
		if kind >= 2 {
			s.move(t)
		} else {
			interrupt := s.cut
			if harness.IsLong() {
				interrupt = []func(testing.TB){s.cut, s.restart, s.crash}[r.IntN(3)]
			}
			interrupt(t)
			s.awaitDetached(t, folders...)
			c := s.login(t, owner) // refused reconnections may have opened the circuit breaker
			until(t, "the backend", func() bool { return strings.HasPrefix(c.do("STATUS INBOX (MESSAGES)"), "OK") })
			c.ok("LOGOUT")
		}
		for _, p := range players {
			if kind < 2 {
				p.losses++
				p.doomed = p.doomed || kind == 0 || p.losses >= 3
			}
			p.disturb(t)
		}
		s.barred.Store(false)
		for _, p := range players {
			if p.round(t) {
				resumed++
			} else {
				closed++
				p.connect(t)
			}
			p.disturb(t) // changes that it is not told of before the next break
		}
	}
	if n := s.count(t, "f1", "closed", "older_state"); n != 0 {
		t.Errorf("%v sessions took the backend for an older one", n)
	}
	t.Logf("%d sessions resumed, %d were closed", resumed, closed)
}

func (p *player) connect(t *testing.T) {
	p.client = p.f.s.login(t, owner)
	p.doomed, p.losses = false, 0
	if extension := []string{"", "CONDSTORE", "QRESYNC"}[p.rand.IntN(3)]; extension != "" {
		p.ok("ENABLE %s", extension)
	}
	p.open("SELECT", p.f.name())
}

func (p *player) disturb(t *testing.T) {
	for range p.rand.IntN(4) {
		truth := p.f.truth(t)
		if len(truth) == 1 || p.rand.IntN(3) == 0 {
			p.f.add(t, 1+p.rand.IntN(2))
		} else if uid := truth[p.rand.IntN(len(truth))].uid; p.rand.IntN(2) == 0 {
			p.f.expunge(t, fmt.Sprint(uid))
		} else {
			p.f.change(t, fmt.Sprintf(`UID STORE %d FLAGS (%s)`, uid, []string{`\Seen`, `\Flagged`, "one", "two", ""}[p.rand.IntN(5)]))
		}
	}
}

// round reports whether the session has survived.
func (p *player) round(t *testing.T) bool {
	if p.idling && !p.survived(t, "DONE", p.done()) {
		return false
	}
	for range 1 + p.rand.IntN(4) {
		if !p.step(t) {
			return false
		}
	}
	if !p.survived(t, "NOOP", p.do("NOOP")) {
		return false
	}
	p.verify(p.f.truth(t))
	return true
}

func (p *player) step(t *testing.T) bool {
	if len(p.view) == 0 || p.rand.IntN(2) == 0 {
		command := []string{"NOOP", "CHECK", "UID FETCH 1:* (FLAGS)", "UID SEARCH SEEN", "EXPUNGE", `LIST "" INBOX`, "STATUS INBOX (MESSAGES)",
			"UID COPY * " + p.f.name()}[p.rand.IntN(8)]
		return p.survived(t, command, p.do("%s", command))
	}
	n := p.rand.IntN(len(p.view))
	p.marks++
	meant, mark := p.view[n], fmt.Sprint("mark", p.marks%50)
	p.f.change(t, "UID STORE 1:* -FLAGS ("+mark+")")
	truth := p.f.truth(t)
	command := fmt.Sprintf("STORE %d +FLAGS (%s)", n+1, mark)
	known := slices.Clone(p.view)
	got := p.do("%s", command)
	for _, m := range p.f.truth(t) {
		if slices.Contains(strings.Fields(m.flags), mark) && (got == "closed" || meant.uid != 0 && m.uid != meant.uid) {
			t.Fatalf("%s (%s) has reached UID %d; the view was %v", command, got, m.uid, known)
		}
	}
	for _, m := range slices.Concat(known, p.view) { // an EXISTS may have been unread
		p.doomed = p.doomed || p.gap && !slices.ContainsFunc(truth, func(real message) bool { return real.uid == m.uid })
	}
	return p.survived(t, command, got)
}

func (p *player) survived(t *testing.T, command, got string) bool {
	t.Helper()
	switch {
	case got == "closed" && (!p.doomed || !strings.HasPrefix(p.bye, "* BYE [UNAVAILABLE]")):
		t.Fatalf("%s: closed without a reason: %q", command, p.bye)
	case got == "closed":
		return false
	case !strings.HasPrefix(got, "OK") && !strings.Contains(got, "No matching messages") && !p.doomed:
		t.Fatalf("%s: %s", command, got)
	}
	if p.gap && command != "DONE" && !strings.Contains(command, "INBOX") && strings.HasPrefix(got, "OK") {
		p.gap, p.doomed = false, false
	}
	return true
}
