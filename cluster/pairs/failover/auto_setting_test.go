package failover

import (
	"testing"

	"murder/fsm"
)

func TestWhoNeedsAFenceProgram(t *testing.T) {
	synchronous := changes{fsm.PutBackend{Backend: fsm.Backend{Name: "a", Sync: fsm.SyncPrefer}}, replicaRecord("b", "a")}
	optional := fsm.SetSetting{Key: settingAuto + "b", Value: `{"with":"a","seconds":20,"fence_optional":true}`}

	for name, c := range map[string]struct {
		state                  changes
		flag, refusal, applies string
	}{
		"a new pair":            {synchronous, "", "", ""},
		"on request":            {synchronous, fenceRequired, "use --fence optional", ""},
		"a released pair":       {synchronous.then(autoOn), "", "use --fence optional", fenceRequired},
		"one that opts in":      {synchronous.then(autoOn), fenceOptional, "", fenceRequired},
		"after a role change":   {synchronous.then(optional), "", "", fenceOptional},
		"no longer synchronous": {active.then(optional), "", "replica sync a prefer", fenceRequired},
		"asynchronous":          {active, fenceOptional, "replica sync a prefer", ""},
		"a typo":                {synchronous, "no", "required or optional", ""},
	} {
		v := c.state.apply(t, fsm.Version7).State()
		wantRefusal(t, name, checkAuto(v, "a", 20, autoFacts{relayed: true, fence: c.flag}), c.refusal)
		if got := autoFence(v, "a", "b"); got != c.applies {
			t.Errorf("%s: the fence is %q", name, got)
		}
	}
}
