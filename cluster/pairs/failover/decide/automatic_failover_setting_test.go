package decide

import (
	"testing"

	"murder/fsm"
	"murder/test/kit/pairstate"
)

func TestWhoNeedsAFenceProgram(t *testing.T) {
	synchronous := pairstate.Changes{fsm.PutBackend{Backend: fsm.Backend{Name: "a", Sync: fsm.SyncPrefer}}, pairstate.ReplicaRecord("b", "a")}
	optional := fsm.SetSetting{Key: SettingAuto + "b", Value: `{"with":"a","seconds":20,"fence_optional":true}`}

	for name, c := range map[string]struct {
		state                  pairstate.Changes
		flag, refusal, applies string
	}{
		"a new pair":            {synchronous, "", "", ""},
		"on request":            {synchronous, FenceRequired, "use --fence optional", ""},
		"a released pair":       {synchronous.Then(autoOn), "", "use --fence optional", FenceRequired},
		"one that opts in":      {synchronous.Then(autoOn), FenceOptional, "", FenceRequired},
		"after a role change":   {synchronous.Then(optional), "", "", FenceOptional},
		"no longer synchronous": {pairstate.Active.Then(optional), "", "replica sync a prefer", FenceRequired},
		"asynchronous":          {pairstate.Active, FenceOptional, "replica sync a prefer", ""},
		"a typo":                {synchronous, "no", "required or optional", ""},
	} {
		v := c.state.Apply(t, fsm.Version7).State()
		pairstate.WantRefusal(t, name, CheckAuto(v, "a", 20, AutoFacts{Relayed: true, FenceFlag: c.flag}), c.refusal)
		if got := AutoFence(v, "a", "b"); got != c.applies {
			t.Errorf("%s: the fence is %q", name, got)
		}
	}
}
