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

	found[0].CausedBy, found[1].CausedBy = "r", "r"
	if got := withoutConsequences(found); len(got) != 2 || got[0].Kind != "sync" {
		t.Errorf("monitoring gets %+v", got)
	}
}
