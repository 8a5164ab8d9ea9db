package moves

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/moves/move"
	"murder/fsm"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// The tests in this file run on demo backends and on Cyrus.

var moveSteps = []string{fsm.MoveCopying, fsm.MoveHolding, fsm.MoveSwitching, fsm.MoveChecking}

// A move outlives its worker and the leader, and the user is transferred once.
func testCoordinatorDies(t *testing.T, s *moveSite) {
	type death struct {
		victim string
		when   moment
	}
	var cases []death
	for _, victim := range []string{"worker", "leader"} {
		for _, step := range moveSteps {
			cases = append(cases, death{victim, moment{step: step}})
		}
		if !s.basic {
			cases = append(cases, death{victim, moment{link: toMUPDATE, text: "DEACTIVATE", nth: 3, late: true}})
		}
	}
	for _, c := range sample(t, 1, cases) {
		t.Run(fmt.Sprint(c.victim, " at ", c.when), func(t *testing.T) {
			u := s.newUser(t, mailuser.Small)
			to, victim := s.other(t, u), ""
			s.loaded(t, func([]*mailuser.Load) {
				submitted := make(chan struct{})
				tr := s.at(t, u, c.when, func() {
					<-submitted
					if victim = s.status(u.Name).Worker; c.victim == "leader" {
						victim, _ = s.cluster.Leader(t.Context())
					}
					if err := s.cluster.Kill(victim); err != nil {
						t.Error(err)
					}
				})
				plan := func() string { defer close(submitted); return s.begin(t, to, u.Name) }()
				tr.await(t)
				killed := time.Now()
				s.await(t, plan, move.PlanDone)
				t.Logf("done %v after the kill, with %d XFER", time.Since(killed).Round(time.Second/10), tr.xfers.Load())
				// Without a leader the source's XFER can fail, and is then repeated.
				if n := tr.xfers.Load(); c.victim == "worker" && n != 1 {
					t.Errorf("XFER was sent %d times", n)
				}
			}, u)
			s.wantAt(t, u, to)
			if err := s.cluster.Start(victim); err != nil {
				t.Fatal(err)
			}
			if err := s.cluster.AwaitWhole(t.Context()); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// Without a majority during the switch, mail waits. Afterwards the move ends by itself.
func testNoMajority(t *testing.T, s *moveSite) {
	u, victims := s.newUser(t, mailuser.Small), []string{"c2", "c3"}
	when := moment{link: toMUPDATE, text: "DEACTIVATE", nth: 3, late: true}
	if s.basic {
		when = moment{step: fsm.MoveSwitching}
	}
	s.loaded(t, func([]*mailuser.Load) {
		submitted := make(chan struct{})
		tr := s.at(t, u, when, func() {
			<-submitted
			for _, id := range victims {
				if err := s.cluster.Kill(id); err != nil {
					t.Error(err)
				}
			}
		})
		plan := func() string { defer close(submitted); return s.begin(t, 1, u.Name) }()
		tr.await(t)
		time.Sleep(time.Duration(harness.Repeat(1, 60)) * time.Second) // the length of the outage
		if err := s.cluster.StartAll(victims); err != nil {
			t.Fatal(err)
		}
		s.await(t, plan, move.PlanDone)
	}, u)
	s.wantAt(t, u, 1)
}

// XFER's OK proves nothing.
func testFalseOK(t *testing.T, s *moveSite) {
	u := s.newUser(t, mailuser.Small)
	xfer := regexp.MustCompile(`^(\S+) XFER \S*` + u.Name + `.*\r\n$`)
	for _, c := range []struct{ name, untagged, want string }{
		{"after NO USER", "* NO USER " + u.Name + " (no connection to server)\r\n", "no connection to server"},
		{"without a transfer", "", "nothing has moved"},
	} {
		t.Run(c.name, func(t *testing.T) {
			// The source gets a command with a telling response instead of XFER.
			refusal := regexp.MustCompile(`(?s)^.*?(\S+) (?:NO|BAD) .*Missing required argument.*$`)
			s.relays[0].Rewrite(func(text string) string {
				return refusal.ReplaceAllString(xfer.ReplaceAllString(text, "$1 XFER\r\n"), c.untagged+"$1 OK Completed\r\n")
			})
			defer s.relays[0].Rewrite(nil)
			s.loaded(t, func([]*mailuser.Load) {
				p := s.await(t, s.begin(t, 1, u.Name), move.PlanFailed)
				wantText(t, p.Moves[0].Error, c.want)
				findings, _ := s.cluster.Murderctl(t.Context(), "c1", "doctor")
				wantText(t, string(findings), "murderctl move show "+p.Moves[0].ID)
				s.ctl(t, "abort", p.Moves[0].ID)
				s.await(t, planID(p), move.PlanAborted)
			}, u)
			s.wantAt(t, u, 0)
			s.wantNothingAt(t, 1, u.Name)
		})
	}
}

// An undo keeps the mail that has arrived since, and leaves alone who has moved on.
func testUndo(t *testing.T, s *moveSite) {
	u := s.newUser(t, mailuser.Small)
	admin := must[*imapline.Conn](t)(imapline.Login(s.backends[0].IMAP, "cyrus", "labpass"))
	defer admin.Close()
	others := make([]string, harness.Repeat(3, 99))
	for i := range others {
		others[i] = fmt.Sprintf("undo%03d", i)
		must[imapline.Reply](t)(admin.OK("CREATE user.%s", others[i]))
	}
	deliver := func(id string) {
		c := must[*lmtpline.Conn](t)(lmtpline.Dial(s.cluster.Addr("f1", "lmtp")))
		defer c.Close()
		for _, name := range others {
			if r, err := c.Deliver(mailuser.Message(id+name, 500), name); err != nil || r[0].Code != 250 {
				t.Fatalf("%smail for %s: %v, %v", safety.If(err == nil && r[0].Code/100 == 5), name, r, err)
			}
		}
	}
	deliver("before")
	plan := s.begin(t, 1, append([]string{u.Name}, others...)...)
	s.await(t, plan, move.PlanDone)
	deliver("after")
	movedOn := others[:len(others)/10+1]
	s.await(t, s.begin(t, 2, movedOn...), move.PlanDone)

	out, _ := s.cluster.Murderctl(t.Context(), "c1", "move", "undo", "--plan", plan, "-o", "json", "--timeout", "50s")
	for _, name := range movedOn {
		wantText(t, string(out), name+" is left alone: it has moved on to "+s.servers[2])
	}
	s.loaded(t, func([]*mailuser.Load) {
		s.ctl(t, "undo", "--plan", plan, "--yes", "--detach")
		if p := s.await(t, planID(s.plan(u.Name)), move.PlanDone); p.Total != len(others)+1-len(movedOn) {
			t.Errorf("the undo has %d moves", p.Total)
		}
	}, u)
	s.wantAt(t, u, 0)
	for _, name := range others {
		home := map[bool]int{false: 0, true: 2}[slices.Contains(movedOn, name)]
		c := must[*imapline.Conn](t)(mailuser.User{Name: name}.Login(s.backends[home].IMAP))
		r := must[imapline.Reply](t)(c.OK("STATUS INBOX (MESSAGES)"))
		c.Close()
		wantText(t, strings.Join(r.Lines, ""), "MESSAGES 2)")
	}
	s.wantNothingAt(t, 1, "undo")
}

// Pause and abort leave nobody held, and abort leaves no copy.
func testControl(t *testing.T, s *moveSite) {
	type control struct{ action, step string }
	var cases []control
	for _, step := range append([]string{move.StepWaiting}, moveSteps...) {
		cases = append(cases, control{move.Pause, step}, control{move.Abort, step})
	}
	for _, c := range sample(t, 3, cases) {
		t.Run(c.action+" at "+c.step, func(t *testing.T) {
			u := s.newUser(t, mailuser.Small)
			from := s.holder(t, u)
			to, switched := 1-from, c.step == fsm.MoveSwitching || c.step == fsm.MoveChecking
			s.loaded(t, func(loads []*mailuser.Load) {
				var plan string
				if c.step == move.StepWaiting {
					later := time.Now().Add(6 * time.Hour)
					plan = s.begin(t, to, u.Name, "--window", later.Format("15:04-")+later.Add(time.Hour).Format("15:04"))
					until(t, "sleep", func() bool { p := s.plan(plan); return p.State == move.PlanSleeping && p.Running == 0 })
					s.ctl(t, c.action, plan)
				} else {
					tr := s.at(t, u, moment{step: c.step}, func() { s.control(t, c.action, u) })
					plan = s.begin(t, to, u.Name)
					tr.await(t)
				}
				switch {
				case switched:
					s.await(t, plan, move.PlanDone)
					return
				case c.action == move.Pause:
					until(t, "the pause", func() bool { p := s.plan(plan); return p.State == move.PlanPaused && p.Running == 0 })
					loads[0].Await(t)
					s.wantAt(t, u, from)
					if s.ctl(t, "resume", plan); c.step != move.StepWaiting {
						s.await(t, plan, move.PlanDone)
						return
					}
					s.ctl(t, "abort", plan)
				}
				s.await(t, plan, move.PlanAborted)
				from, to = to, from
			}, u)
			s.wantAt(t, u, to)
			s.wantNothingAt(t, from, u.Name)
			s.wantNothingAt(t, from, "murder-probe")
			s.wantNothingAt(t, to, "murder-probe")
		})
	}
}
