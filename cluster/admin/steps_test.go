package admin

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

func TestNextIsGeneratedFromSteps(t *testing.T) {
	f := Finding{Diagnosis: Diagnose("full", "be1 is full", Step{}, Do("free space").On("be1"), Run("df"),
		Run("du").When("if it stays full"), See("the manual"))}
	encoded, err := json.Marshal(f)
	if want := `"next":"on be1, free space; then df; if it stays full: du, then see the manual"`; err != nil || !strings.Contains(string(encoded), want) {
		t.Errorf("got %s, %v", encoded, err)
	}
	if got := f.Lines(); !slices.Equal(got, []string{"on be1, free space", "then df", "if it stays full: du", "then see the manual"}) {
		t.Errorf("got %q", got)
	}

	var older Finding
	if err := json.Unmarshal([]byte(`{"next":"a; b"}`), &older); err != nil || !slices.Equal(older.Lines(), []string{"a; b"}) {
		t.Errorf("got %q, %v", older.Lines(), err)
	}
}

func TestOutageAbsorbsItsParts(t *testing.T) {
	found := []Finding{
		{Kind: "sync", PartOf: "r", Urgency: UrgencyNow, Impact: "Mail waits.",
			Diagnosis: Diagnose("deferring", "", Do("repair it"), Run("relax").When("or"))},
		{Kind: "clock", Urgency: UrgencyToday},
		{Kind: "backend", Subject: "r", Outage: true, Urgency: UrgencyToday, Diagnosis: Diagnose(VerdictDown, "", Do("start it"))},
	}
	got := WithoutRepeats(found)
	if len(got) != 2 || got[0].Urgency != UrgencyNow || got[0].Impact != "Mail waits." || got[0].Next != "start it; or: relax" {
		t.Errorf("got %+v", got)
	}
	if found[2].Next != "start it" || len(WithoutRepeats(found[:2])) != 2 {
		t.Error("it has changed its argument, or dropped a part without its outage")
	}
}

func TestMonitoringCountsADeadReplicaOnce(t *testing.T) {
	outage := Finding{Level: LevelProblem, Kind: "backend", Subject: "r", Outage: true, Urgency: UrgencyToday}
	for _, c := range []struct {
		consequence        Finding
		critical, warnings int
	}{
		{Finding{PartOf: "r", Urgency: UrgencyNow}, 1, 0},
		{Finding{PartOf: "r", Urgency: UrgencyToday}, 0, 1},
		{Finding{CausedBy: "r", Urgency: UrgencyNow}, 1, 0},
		{Finding{CausedBy: "r", Urgency: UrgencyToday}, 0, 1},
		{Finding{PartOf: "other", Urgency: UrgencyNow}, 1, 1},
	} {
		c.consequence.Level = LevelProblem
		got := judgeSite(Status{}, withoutConsequences([]Finding{c.consequence, outage}))
		if got.Critical != c.critical || got.Warnings != c.warnings || got.BackendsDown != 1 {
			t.Errorf("with %+v: %+v", c.consequence, got)
		}
	}
}
