package migration

import (
	"context"
	"errors"
	"strconv"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// A master that is followed may come back without its map: with an empty file after a crash, or with one that was restored
// too early. Our map is then the only whole one, and stays as it is until an operator says whose counts.

// settingShrunk has the index of the phase in which the master came back without its map. Backends that push theirs fill it
// again bit by bit: only when hardly anything is missing it is the map of before.
const settingShrunk = fsm.SettingMigration + "-shrunk"

var shrunkSteps = []admin.Step{
	admin.Do("restore its mailboxes.db and restart it"),
	admin.Run("murderctl migrate takeover --old-is-gone").
		When("or to make this cluster authoritative and send it this map"),
	admin.Run("murderctl migrate follow --allow-shrink").When("or to accept its map as it is"),
}

// mostly refuses a map that lacks more than a part of our records.
func mostly(missing, part int, v *fsm.View) error {
	if part*missing <= v.Len() {
		return nil
	}
	return outcome.Refuse("%d of this cluster's %d records are missing at the old master", missing, v.Len())
}

const (
	half      = 2
	hundredth = 100
)

// compareDump looks whether a master that has been followed before has lost its map.
func (g *Gate) compareDump(d *dump) error {
	err := g.missesMap(d)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shrunk = err
	return err
}

func (g *Gate) missesMap(d *dump) error {
	p := g.Phase()
	if p.Name != admin.PhaseFollow || !p.Whole {
		return nil
	}
	v, phase := g.Copy.View(), strconv.FormatUint(p.Index, 10)
	part, known := half, v.Setting(settingShrunk) == phase
	if known {
		part = hundredth
	}
	err := mostly(d.missing(v), part, v)
	switch {
	case err == nil && known: // it has its map again
		return g.set(g.ctx, fsm.SetSetting{Key: settingShrunk})
	case err == nil || known:
		return err
	}
	return errors.Join(err, g.set(g.ctx, fsm.SetSetting{Key: settingShrunk, Value: phase}))
}

// lostMap returns what the master lacks, nil if it has what it had.
func (g *Gate) lostMap() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.shrunk
}

// compareList is compareDump before there is a dump.
func (g *Gate) compareList(ctx context.Context) error {
	v := g.Copy.View()
	missing := v.Len()
	err := g.old.List(ctx, func(e mbox.Entry) error {
		if _, ok := v.Get(e.Name); ok {
			missing--
		}
		return nil
	})
	if err != nil {
		return outcome.Refuse("cannot list the old master's map: %v", err)
	}
	if err := mostly(missing, half, v); err != nil {
		return outcome.Refuse("%v: murderctl migrate takeover sends it this cluster's map; --allow-shrink accepts its map as it is", err)
	}
	return nil
}
