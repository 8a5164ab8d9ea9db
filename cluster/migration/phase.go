package migration

import (
	"encoding/json"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
)

// settingRepeated notes up to which index of the log the master has our changes: a new leader goes on from there.
const settingRepeated = fsm.SettingMigration + "-repeated"

// Phase is the setting that says who decides.
type Phase struct {
	Name   string `json:"phase"` // admin.PhaseFollow and others
	Master string `json:"master,omitempty"`
	Since  int64  `json:"since,omitempty"` // Unix seconds
	By     string `json:"by,omitempty"`
	// Whole says that our map has been like the master's since the phase began: a dump was taken over.
	Whole bool `json:"whole,omitempty"`
	// Inherit is set until the first import has approved its servers. Later dumps include what learners have written.
	Inherit bool `json:"inherit,omitempty"`

	Index uint64 `json:"-"` // log index of the last change
}

// PhaseOf reads the setting.
func PhaseOf(v *fsm.View) (p Phase) {
	if v.Setting(fsm.SettingMigration) == "" {
		return p
	}
	v.Settings(func(s fsm.Setting) bool {
		if s.Key != fsm.SettingMigration {
			return true
		}
		if json.Unmarshal([]byte(s.Value), &p) != nil {
			p = Phase{Name: admin.PhaseFollow} // who cannot read it must not decide
		}
		p.Index = s.Index
		return false
	})
	return p
}

// Decides reports whether the master of before has a say: then a leader that cannot reach it must not lead.
func (p Phase) Decides() bool { return p.Name == admin.PhaseFollow || p.Name == admin.PhaseLead }

// change is the command that makes next the phase, if p still is.
func (p Phase) change(next Phase) fsm.SetSetting {
	c := fsm.SetSetting{Key: fsm.SettingMigration, IfIndex: p.Index}
	if p.Index == 0 {
		c.IfIndex = fsm.IfAbsent
	}
	if next.Name != admin.PhaseNone {
		value, _ := json.Marshal(next)
		c.Value = string(value)
	}
	return c
}

func (p Phase) since() time.Time {
	if p.Since == 0 {
		return time.Time{}
	}
	return time.Unix(p.Since, 0).UTC()
}
