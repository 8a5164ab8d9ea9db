package fsm

import (
	"testing"

	"murder/internal/mbox"
)

// Cyrus 3.12 activates an annotated folder at the source, on a second session, in the middle of an XFER.
func TestSourceActivatesDuringItsXfer(t *testing.T) {
	const name = "user.jane.Sent"
	r := newJobRig(t)
	r.write(activate(name, "be1!p", acl, by("1", "be1")))
	r.startJob(1, JobLimits{Parallel: 1, Attempts: 2}, "user.jane from:be1 to:be2")
	r.act(0, AssignItem, ItemReport{}, NotRefused)

	r.write(deactivate(name, "be1!p", by("1", "be1")))
	r.write(activate(name, "be1!p", acl, by("1", "be1")))
	if r.get(name).Transfer {
		t.Error("the XFER's own session cannot roll back")
	}
	r.write(deactivate(name, "be1!p", by("1", "be1")))
	r.wantOutcome(activate(name, "be1!p", acl, by("2", "be1")), mbox.Done)
	r.wantOutcome(activate(name, "be2!p", acl, by("3", "be2")), mbox.Done)
	r.wantHolder("after XFER", name, "be2!p")
}
