package fsm

import (
	"testing"

	"murder/internal/mbox"
)

func TestRestoringKeepsAnAccountMissing(t *testing.T) {
	const at = "a.example!p"
	r := newRig(t)
	r.do(SetClusterVersion{Version: Version8})
	block := func() {
		r.write(activate("user.u", at, acl, by("1", srvA)))
		r.mark(mbox.MarkMissing, "user.u")
		r.do(SetSetting{Key: RestoringKey("user.u"), Value: "c1"})
	}

	block()
	r.mark(mbox.MarkPresent, "user.u")
	r.wantOutcome(activate("user.u", at, acl, by("2", srvA)), mbox.Done)
	r.wantOutcome(activate("user.u.new", at, acl, by("2", srvA)), mbox.Done)
	r.wantOutcome(activate("user.v", at, acl, by("2", srvA)), mbox.Done)
	if !r.m.View().Restoring("user.u") || r.get("user.u.new").State != mbox.Absent || r.get("user.v").State != mbox.Active {
		t.Errorf("after the backend's reports: %+v, %+v, %+v", r.get("user.u"), r.get("user.u.new"), r.get("user.v"))
	}

	r.write(mbox.Write{Kind: mbox.Remove, Name: "user.u", IfIndex: r.get("user.u").Index})
	if r.m.View().Setting(RestoringKey("user.u")) != "" {
		t.Error("the mark outlasts the record, and would block the name's next inbox")
	}

	block()
	r.do(PutBackend{Backend: Backend{Name: srvA, Fence: Fenced, Successor: srvB}})
	failOver := FailOver{From: srvA, To: srvB, Names: []mbox.Name{"user.u"}}
	r.do(failOver)
	r.wantHolder("during the restore", "user.u", at)
	r.do(SetSetting{Key: RestoringKey("user.u")})
	r.do(failOver)
	r.wantHolder("after the restore", "user.u", "b.example!p")
}
