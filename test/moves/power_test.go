//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"

	"murder/cluster/pairs/failover"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// The coordinator is paused, so that nothing is repaired.
func TestAcknowledgedMailSurvivesPowerCut(t *testing.T) {
	t.Parallel()
	for layout := range diskLayouts {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			s := startPowerSite(t, layout, "require", true)
			s.storeMail(t, "acknowledged")

			noError(t, s.Pause("c1"))
			for _, h := range []*poweredHost{s.backend, s.replica} {
				h.cutPower(t)
			}
			for _, h := range []*poweredHost{s.backend, s.replica} {
				h.powerOn(t)
				h.wantBodies(t, s.mail)
			}
			noError(t, s.Resume("c1"))
			s.awaitReplicated(t)
			s.awaitSync(t, s.be1, "protected")
		})
	}
}

func TestFailedFlushDefersMail(t *testing.T) {
	t.Parallel()
	s := startPowerSite(t, "btrfs", "require", true)
	s.replica.stopWatch()
	s.deliver(t, "kim", "unflushed", 451)
	s.wantDoctor(t, "cannot flush the disks of "+s.be2.Server)

	s.replica.watch(t)
	s.wantProtected(t, "flushed")

	// A restarted coordinator still needs the flush, although the agent cannot report that.
	noError(t, s.Kill("a"+s.be2.Name))
	noError(t, s.Kill("c1"))
	noError(t, s.Start("c1"))

	pairAwait(t, "the flush fails", func() error {
		s.deliver(t, "kim", "restarted", 451)
		out, _ := s.Murderctl(t.Context(), s.at, "doctor", "-o", "json") // the output decides
		return pairCheck(strings.Contains(string(out), "cannot flush the disks of "+s.be2.Server), string(out))
	})
}

// restart cuts a server's power, and returns when the pair is protected again. The cut must destroy some mail.
func (s *powerSite) restart(t *testing.T, h *poweredHost) {
	t.Helper()
	h.cutPower(t)
	pairAwait(t, "the leader notices the cut", func() error { // for a backend, a verdict soon replaces the words "not protected"
		list, _ := pairGet(t, s.pairSite, failover.ListPairs)
		return pairCheck(len(list) == 1 && !list[0].Protected, list)
	})

	noError(t, s.Pause("c1"))
	h.powerOn(t)
	lost := h.lacks(t, s.mail)
	if t.Logf("%s has lost %v", h.Name, lost); len(lost) == 0 {
		t.Error("there is nothing to repair")
	}
	noError(t, s.Resume("c1"))
	s.awaitSync(t, s.be1, "protected")
}

// Without agents nothing is flushed.
func TestRestartedServerIsRepaired(t *testing.T) {
	t.Parallel()
	for _, layout := range []string{"btrfs", "metapartition"} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			s := startPowerSite(t, layout, "prefer", false)
			for _, h := range []*poweredHost{s.replica, s.backend} {
				s.storeMail(t, h.Name)
				s.restart(t, h)
				h.wantBodies(t, s.mail)
			}
			s.wantProtected(t, "afterwards")
			s.replica.wantBodies(t, s.mail)
			wantText(t, s.ctl(t, "events", "--kind", "backend"), "repaired with new UIDs")
		})
	}
}

// Only the expunged original of a moved message is left, and the new leader has seen no restart.
func TestRepairOfMailThatWasNotReplicated(t *testing.T) {
	t.Parallel()
	s := startPowerSite(t, "btrfs", "prefer", true)
	s.deliver(t, "kim", "copied", 250)
	s.deliver(t, "kim", "moved", 250)

	noError(t, s.Kill("c1"))
	s.as(t, s.be1, "kim", "SELECT INBOX", "COPY 1 INBOX.copies", "MOVE 2 INBOX.moved")
	s.mail = mailSet{"INBOX": {"copied"}, "INBOX.copies": {"copied"}, "INBOX.moved": {"moved"}}
	s.backend.cutPower(t)
	s.backend.powerOn(t)
	if len(s.backend.lacks(t, s.mail)) == 0 {
		t.Error("there is nothing to repair")
	}

	noError(t, s.Start("c1"))
	s.awaitReplicated(t)
	s.awaitSync(t, s.be1, "protected")
	s.backend.wantBodies(t, s.mail)
	s.awaitReplicated(t)
	s.replica.wantBodies(t, s.mail)
}

// startMoveTarget gives kim mail on be1, and returns be3, which has a metapartition.
func startMoveTarget(t *testing.T, mail mailSet) (*relaySite, *poweredHost) {
	t.Helper()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Backends: 3, Users: []string{"kim"}})
	target := onLoopDevices(t, s.rig.Node("be3"), "metapartition", "", "", s.Cluster)
	s.as(t, s.be1, "cyrus", "CREATE user.kim default", "CREATE user.kim.later")
	for mailbox, ids := range mail {
		for _, id := range ids {
			returnSite{s.pairSite}.put(t, s.be1, "kim", mailbox, id)
		}
	}
	s.awaitReplicated(t)
	s.awaitRestoreRuledOut(t)
	noError(t, s.AwaitBackends(t.Context()))
	return s, target
}

func TestMovedMailSurvivesPowerCut(t *testing.T) {
	t.Parallel()
	mail := mailSet{"INBOX": {"first"}, "INBOX.later": {"second"}}
	s, target := startMoveTarget(t, mail)
	s.ctl(t, "move", "user", "kim", "--to", target.Server, "--now", "--yes")

	target.cutPower(t)
	target.powerOn(t)
	target.wantBodies(t, mail)
}

// The move must not trust the part of the copy that the target has indexed before the cut.
func TestPowerCutDuringMove(t *testing.T) {
	t.Parallel()
	mail := mailSet{"INBOX": {"first"}, "INBOX.later": nil}
	for i := range 20 {
		mail["INBOX.later"] = append(mail["INBOX.later"], fmt.Sprint("slow", i))
	}
	s, target := startMoveTarget(t, mail)
	target.stopWatch()
	s.ctl(t, "move", "user", "kim", "--to", target.Server, "--now", "--detach", "--yes")
	pairAwait(t, "the target has the copy", func() error {
		out, _ := target.Exec("mbexamine", "user.kim.later")
		return pairCheck(strings.Contains(out, "Last UID: 20"), out)
	})

	pairAwait(t, "the move waits", func() error {
		out, _ := s.Murderctl(t.Context(), s.at, "move", "status", "kim", "-o", "json") // the output decides
		return pairCheck(strings.Contains(string(out), "cannot flush the disks of "+target.Server), string(out))
	})

	target.cutPower(t)
	// The move's last test of the disk space has committed the journal. A cut just before that would have lost this file.
	runScript(t, `find "$1/spool" -name 20. -delete`, target.Dir())
	noError(t, target.Start())
	if len(target.lacks(t, mail)) == 0 {
		t.Error("the copy is intact")
	}
	target.watch(t)
	pairAwait(t, "kim has moved", func() error {
		out := s.as(t, s.be1, "cyrus", `LIST "" user.kim`)
		return pairCheck(!strings.Contains(out, "user.kim"), out)
	})
	target.wantBodies(t, mail)
}

// startReturn leaves the message "late" on a server that has failed over, and returns its successor.
func startReturn(t *testing.T) (returnSite, *poweredHost) {
	t.Helper()
	s := startReturnSite(t, "kim")
	successor := onLoopDevices(t, s.be2, "metapartition", "", "", s.Cluster)
	s.as(t, s.be1, "cyrus", "CREATE user.kim default")
	s.replay(t)
	s.put(t, s.be1, "kim", "INBOX", "late")
	s.failOver(t)
	return s, successor
}

func TestReturnedMailSurvivesPowerCut(t *testing.T) {
	t.Parallel()
	s, successor := startReturn(t)
	s.ctl(t, "backend", "return", s.be1.Server, "--discard", "--yes")

	successor.cutPower(t)
	successor.powerOn(t)
	successor.wantBodies(t, mailSet{"INBOX": {"late"}})
}

// The second attempt must not trust the record that the first has left.
func TestPowerCutDuringReturn(t *testing.T) {
	t.Parallel()
	s, successor := startReturn(t)
	mail := mailSet{"INBOX": {"late"}}
	successor.stopWatch()
	s.ctl(t, "backend", "return", s.be1.Server, "--discard", "--detach", "--yes")
	pairAwait(t, "the successor has the message", func() error { return pairCheck(len(successor.lacks(t, mail)) == 0, "not yet") })

	noError(t, s.Pause("c1"))
	successor.cutPower(t)
	successor.powerOn(t)
	if len(successor.lacks(t, mail)) == 0 {
		t.Error("the message is intact")
	}
	noError(t, s.Resume("c1"))
	pairAwait(t, "the return is repeated", func() error {
		_, err := s.Murderctl(t.Context(), s.at, "backend", "return", s.be1.Server, "--discard", "--yes")
		return err
	})
	successor.wantBodies(t, mail)
}

// The replica takes over before anything has checked its files.
func TestReturnRepairsFilesLostBeforeTheFailover(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"--discard", "--rejoin"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s, mail := startReturnSite(t, "kim"), mailSet{"INBOX": {"replicated"}}
			replica := onLoopDevices(t, s.be2, "metapartition", "", "", nil)
			s.as(t, s.be1, "cyrus", "CREATE user.kim default")
			s.replay(t)
			replica.settle(t)
			s.put(t, s.be1, "kim", "INBOX", "replicated")
			s.replay(t)

			s.be1.Kill()
			replica.cutPower(t)
			replica.powerOn(t)
			s.failOver(t)
			if len(replica.lacks(t, mail)) == 0 {
				t.Error("the message is intact")
			}

			s.ctl(t, "backend", "return", s.be1.Server, mode, "--yes")
			replica.wantBodies(t, mail)
		})
	}
}

// No barrier flushes an asynchronous pair.
func TestSwitchedMailSurvivesPowerCut(t *testing.T) {
	t.Parallel()
	s := startPowerSite(t, "btrfs", "prefer", true)
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "off")
	s.AwaitEqual(t)
	s.storeMail(t, "switched")
	s.replica.stopWatch()
	s.refused(t, "cannot flush the disks of "+s.be2.Server, "backend", "switch-over", s.be1.Server, "--now", "--yes")
	s.replica.watch(t)
	s.ctl(t, "backend", "switch-over", s.be1.Server, "--now", "--yes")

	noError(t, s.Pause("c1"))
	s.replica.cutPower(t)
	s.replica.powerOn(t)
	s.replica.wantBodies(t, s.mail)
	noError(t, s.Resume("c1"))
}

// BenchmarkFlush measures what the flush costs a protected delivery: the rate with agents and sync-watch, divided by that without.
func BenchmarkFlush(b *testing.B) {
	for _, layout := range []string{"ext4", "btrfs", "metapartition"} {
		b.Run(layout, func(b *testing.B) {
			sites := []*powerSite{startPowerSite(b, layout, "require", false), startPowerSite(b, layout, "require", true)}
			for _, s := range sites {
				for i := range syncBenchUsers {
					s.as(b, s.be1, "cyrus", fmt.Sprint("CREATE user.n", i, " default"))
				}
			}

			ratios := map[string][]float64{}
			for b.Loop() {
				for _, load := range []syncLoad{{"1", 1}, {"20", 20}} {
					without, before := load.run(b, sites[0].relaySite)
					with, after := load.run(b, sites[1].relaySite)
					b.Logf("%s clients: %.0f and %.0f messages a second, %.1f and %.1f ms", load.name, without, with, before, after)
					ratios[load.name] = append(ratios[load.name], with/without)
				}
			}
			for name, values := range ratios {
				b.ReportMetric(median(values), "ratio-"+name)
			}
		})
	}
}
