package migration

import (
	"context"
	"strconv"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

// settingApart has the index of the phase in which the old master was found apart: while this cluster had no leader, it
// has deleted or moved mailboxes that it had from us. The site may have gone back to it, or it may have lost them. Only an
// operator knows, so until he has said whose map counts the master is not corrected.
const settingApart = fsm.SettingMigration + "-apart"

var apartSteps = []admin.Step{
	admin.Run("murderctl migrate rollback --accept-old").When("to keep the old master's map"),
	admin.Run("murderctl migrate takeover").When("to replace it with this cluster's"),
}

// apart reports whether the old master has worked without this cluster since the phase began.
func (p Phase) apart(v *fsm.View) bool {
	return p.Name == admin.PhaseLead && v.Setting(settingApart) == strconv.FormatUint(p.Index, 10)
}

// lookApart reports whether the master is apart. That can begin with the first dump of a term, of which differ names are
// others than the master had been told.
func (g *Gate) lookApart(ctx context.Context, dumped bool, differ int) (bool, error) {
	phase := g.Phase()
	g.mu.Lock()
	first := g.complete.IsZero() && phase.Index <= g.began // else it was us who turned away from it
	g.mu.Unlock()
	apart := phase.apart(g.Copy.View())
	if dumped && first && differ > 0 && !apart {
		g.Log.Warn("the old master changed mailboxes while this cluster had no leader; it keeps those changes until an operator chooses a map", "mailboxes", differ)
		if err := g.set(ctx, fsm.SetSetting{Key: settingApart, Value: strconv.FormatUint(phase.Index, 10)}); err != nil {
			return false, err
		}
		apart = true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if dumped {
		g.differ = 0
	}
	if apart {
		g.differ += differ
	}
	return apart, nil
}

// giveAgain owes the master what it has lost, and what the leader before may not have told it.
func (g *Gate) giveAgain(lost []mbox.Entry) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, e := range lost {
		d := g.debts[e.Name]
		if d == nil {
			d = newDebt()
			g.debts[e.Name] = d
		}
		g.owe(e.Name, d, e.Index)
	}
	for name, d := range g.debts {
		if d.former {
			g.owe(name, d, d.since)
		}
	}
}

// planReunion lets our map count after the master has worked without us. What differs is found by another dump.
func (g *Gate) planReunion(p *plan) {
	p.say("this cluster is already authoritative; the old master changed %s independently, and those changes will be overwritten", admin.Count(g.differs(), "mailbox"))
	p.carryOut = func(ctx context.Context) error {
		if err := g.set(ctx, fsm.SetSetting{Key: settingApart}); err != nil {
			return err
		}
		g.giveAgain(nil)
		g.restartStream()
		return nil
	}
}

func (g *Gate) differs() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.differ
}

// undecided forbids what needs to know whose map counts.
func (g *Gate) undecided(p *plan) {
	if p.from.apart(g.Copy.View()) {
		p.against(admin.ObstacleStop, p.from.Master, admin.Sentence(apartSteps), "the old master ran without this cluster and changed %s", admin.Count(g.differs(), "mailbox"))
	}
}
