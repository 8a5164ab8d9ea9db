//go:build cyrus

package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/kit/dialogue"
	"murder/test/kit/mupdateline"
)

// start begins a world that follows old already, under load.
type start func(*testing.T) *story

// beginAtTheirs is begin for those who have no other wish: users and mail come in through Cyrus's frontends, which follow old.
func beginAtTheirs(t *testing.T) *story {
	t.Helper()
	s := begin(t, Options{})
	s.follow()
	return s
}

// inPhase is a world in which a phase holds, and all backends write to ours.
func inPhase(t *testing.T, phase string, start start) *story {
	t.Helper()
	whole(t)
	s := start(t)
	s.lead(true)
	s.goOn()
	if phase == admin.PhaseLead {
		s.migrate("takeover")
		s.goOn()
	}
	return s
}

// inBothPhases tells a story while old decides, and again while ours does.
func inBothPhases(t *testing.T, start start, tell func(s *story, phase string)) {
	t.Helper()
	t.Parallel()
	for _, phase := range []string{admin.PhaseFollow, admin.PhaseLead} {
		t.Run(phase, func(t *testing.T) { tell(inPhase(t, phase, start), phase) })
	}
}

// current waits until ours follows old, and old has all that it missed, which must not take longer than promised.
func (s *story) current(promised time.Duration) {
	s.t.Helper()
	began := time.Now()
	s.await("old to be current", func(m admin.MigrationStatus) bool { // but for what changes meanwhile
		return m.Stream == admin.StreamFollowing && (m.Owed == 0 || m.OwedSince.After(began))
	})
	took := time.Since(began).Round(time.Millisecond)
	if s.t.Logf("ours and old are as one after %s", took); took > promised {
		s.t.Errorf("promised are %s", promised)
	}
}

// Old is killed and comes back while it decides: changes are refused only while nobody listens.
func TestOldDiesWhileItDecides(t *testing.T) {
	s := inPhase(t, admin.PhaseFollow, beginAtOurs)
	died := time.Now()
	s.Old.Kill()
	time.Sleep(5 * time.Second)
	if err := s.Old.Start(); err != nil {
		t.Fatal(err)
	}
	s.excuse(died)
	s.current(2 * time.Second)
	s.goOn()
	s.compareBackends()
	s.judge()
}

// Old dies for good while it decides: ours takes over on the operator's word, and lacks nothing that was acknowledged.
func TestOldIsGone(t *testing.T) {
	s := inPhase(t, admin.PhaseFollow, beginAtOurs)
	// Its last word is an OK, of which the stream tells nothing any more.
	s.line.Decide(func(l dialogue.Line) dialogue.Fate {
		if !l.Client && strings.Contains(l.Text, "user.last") || strings.HasSuffix(l.Text, " UPDATE") {
			return dialogue.CutBefore
		}
		return dialogue.Pass
	})
	died := time.Now()
	c, err := mupdateline.Login(s.Cluster.Addr("c2", "mupdate"), s.Admin(), s.Password())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Do("ACTIVATE", "user.last", "be0.rig.test!default", "last\tlrs\t"); err != nil {
		t.Fatal(err)
	}
	s.Old.Kill()
	time.Sleep(5 * time.Second)
	s.migrate("takeover", "--old-is-gone")
	s.excuse(died)
	if row, err := c.Find("user.last"); err != nil || row.Kind != "MAILBOX" {
		t.Fatalf("what old has acknowledged is missing: %+v, %v", row, err)
	}
	s.goOn()
	s.judgeAlone()
}

// Old dies while ours decides, and is given all that it missed when it comes back.
func TestOldDiesWhileOursDecides(t *testing.T) {
	s := inPhase(t, admin.PhaseLead, beginAtOurs)
	s.Old.Kill()
	s.refused("start the old master", "rollback")
	time.Sleep(lasting)
	if err := s.Old.Start(); err != nil {
		t.Fatal(err)
	}
	s.current(5 * time.Second)
	s.migrate("rollback")
	s.goOn()
	s.judge()
}

// The same with Cyrus's frontends, which follow old: no change is refused, but mail to new users bounces, and doctor
// names the frontends at once.
func TestFrontendsOfADeadOld(t *testing.T) {
	s := inPhase(t, admin.PhaseLead, func(t *testing.T) *story {
		s := begin(t, Options{Named: true})
		s.follow()
		return s
	})
	at := s.leader()
	s.Old.Kill()
	died := time.Now()
	for warned := false; !warned; {
		out, _ := s.Cluster.Murderctl(t.Context(), at, "doctor") // which fails where there is a problem
		warned = strings.Contains(string(out), "bounces mail for new users")
		for _, n := range s.Frontends() {
			warned = warned && strings.Contains(string(out), n.Host)
		}
		if took := time.Since(died); warned {
			t.Logf("doctor names the frontends %s after old's death", took.Round(time.Millisecond))
		} else if took > 5*time.Second {
			t.Errorf("doctor does not name the frontends that follow a dead master:\n%s", out)
			break
		}
	}
	time.Sleep(time.Until(died.Add(lasting)))
	if err := s.Old.Start(); err != nil {
		t.Fatal(err)
	}
	s.current(5 * time.Second)
	s.goOn()
	tally, err := s.End(s.Cluster.Addr("f1", "mupdate"))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d letters to new users bounced at frontends that followed a dead master", len(tally.Bounced))
	tally.Bounced, tally.Failed = nil, nil
	s.report(tally)
}

// Old hangs. While ours decides nobody waits for it but once; while it decides itself each is answered in time, and no
// answer is invented.
func TestOldHangs(t *testing.T) {
	inBothPhases(t, beginAtOurs, func(s *story, phase string) {
		stopped := time.Now()
		if err := s.Old.Pause(); err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { s.Old.Resume() })
		waits := s.waitsUntil(stopped.Add(30 * time.Second))
		s.t.Logf("writes that have waited for a second or more: %v", waits)
		limit := map[string]time.Duration{admin.PhaseFollow: 5500 * time.Millisecond, admin.PhaseLead: 1500 * time.Millisecond}[phase]
		if len(waits) > 0 && slices.Max(waits) > limit || phase == admin.PhaseLead && len(waits) > 8 {
			s.t.Errorf("each may wait for %s, and while ours decides one for each of the 8 connections", limit)
		}
		if err := s.Old.Resume(); err != nil {
			s.t.Fatal(err)
		}
		if phase == admin.PhaseFollow {
			s.excuse(stopped)
		}
		s.current(5 * time.Second)
		s.goOn()
		s.compareBackends()
		s.judge()
	})
}

// waitsUntil writes through ours as a backend does, and returns how long those writes have taken that waited for old.
func (s *story) waitsUntil(end time.Time) (waits []time.Duration) {
	s.t.Helper()
	for i := 0; time.Now().Before(end); i++ {
		c, err := mupdateline.Login(s.Cluster.Addr("c2", "mupdate"), s.Admin(), s.Password())
		if err != nil {
			s.t.Fatal(err)
		}
		began := time.Now()
		_, _ = c.Do("ACTIVATE", fmt.Sprintf("user.waits%d", i), "be0.rig.test!default", "waits\tlrs\t") // the load counts refusals
		if took := time.Since(began); took >= time.Second {
			waits = append(waits, took.Round(time.Millisecond))
		}
		c.Close()
		time.Sleep(visitEvery)
	}
	return waits
}

// Old's stream breaks, and the dump of the next one ends in the middle. Our map keeps every row, and the status says why it
// waits.
func TestDumpEndsInTheMiddle(t *testing.T) {
	whole(t)
	s := beginAtTheirs(t)
	s.goOn()
	var broken, cut atomic.Bool
	looked, goOn := context.WithCancel(t.Context())
	defer goOn()
	s.line.Decide(func(l dialogue.Line) dialogue.Fate {
		switch {
		case strings.HasSuffix(l.Text, " NOOP") && !broken.Swap(true), strings.Contains(l.Text, "user.u5") && !cut.Swap(true):
			return dialogue.CutBefore
		case strings.HasSuffix(l.Text, " UPDATE") && cut.Load():
			<-looked.Done()
		}
		return dialogue.Pass
	})
	m := s.await("two broken streams", func(m admin.MigrationStatus) bool { return m.Reconnects == 2 })
	if !strings.Contains(m.Problem, "has ended") {
		t.Errorf("the status does not say why it waits: %+v", m)
	}
	for _, u := range slices.Concat(users, readers) {
		s.mail(s.ours(), u)
	}
	goOn()
	s.current(2 * time.Second)
	s.judge()
}

// Old comes back without its map while it decides. Ours stays whole: users have their mailboxes, and get their mail. With the file
// restored all goes on.
func TestOldLosesItsMap(t *testing.T) {
	s := inPhase(t, admin.PhaseFollow, func(t *testing.T) *story {
		s := prepare(t, Options{Frontends: -1, Mailboxes: 1000}) // of a tiny map, what old deletes as it dies is more than a hundredth
		s.follow()
		s.Load = s.Begin(s.ours())
		return s
	})
	lost := time.Now()
	s.Old.Kill()
	restore, err := s.Old.LoseMap()
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Old.Start(); err != nil {
		t.Fatal(err)
	}
	s.await("the reason why the map waits", func(m admin.MigrationStatus) bool {
		return strings.Contains(m.Problem, "are missing at the old master")
	})
	s.breathe()
	s.Old.Kill()
	if err := errors.Join(restore(), s.Old.Start()); err != nil {
		t.Fatal(err)
	}
	s.current(10 * time.Second)
	s.excuse(lost)
	s.goOn()
	s.compareBackends()
	s.judge()
}
