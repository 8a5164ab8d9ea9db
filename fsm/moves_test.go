package fsm

import (
	"slices"
	"testing"

	"murder/internal/mbox"
)

func TestMoveRoot(t *testing.T) {
	for name, want := range map[mbox.Name]mbox.Name{
		"user.jane":                           "user.jane",
		"user.j^doe.#sieve":                   "user.j^doe",
		"example.org!user.jane.a.b":           "example.org!user.jane",
		"DELETED.user.jane.5F3A10BC":          "user.jane",
		"example.org!GONE.user.jo.a.5F3A10BC": "example.org!user.jo",
		"DELETED.user.5F3A10BC":               "DELETED.user.5F3A10BC",
		"DELETED.news.all.5F3A10BC":           "DELETED.news.all.5F3A10BC",
		"news.user.jane.archive":              "news.user.jane.archive",
		"news":                                "news",
		"user":                                "user",
	} {
		if got := MoveRoot(name); got != want {
			t.Errorf("MoveRoot(%q) = %q, want %q", name, got, want)
		}
	}
}

func TestHoldOfAMove(t *testing.T) {
	r := newJobRig(t)
	r.startJob(1, JobLimits{Parallel: 1, Attempts: 2}, "user.jane from:be1 to:be2")
	expect := func(when string, open, held bool, target mbox.Server) {
		t.Helper()
		v, name := r.m.View(), mbox.Name("user.jane.work")
		if o, h := v.MoveState(name); o != open || h != held || v.MoveTarget(name) != target || r.m.moveTarget(name) != target ||
			held != (len(slices.Collect(v.HeldMoves)) == 1) {
			t.Errorf("%s: open %v, held %v, target %q", when, o, h, v.MoveTarget(name))
		}
	}
	loseWorker := func() {
		r.pass(1000)
		r.act(0, ExpireItem, ItemReport{}, NotRefused)
		r.pass(1000)
	}
	expect("waiting", true, false, "")
	r.act(0, AssignItem, ItemReport{}, NotRefused)
	r.act(0, RenewItem, ItemReport{Step: MoveHolding}, NotRefused)
	expect("holding", true, true, "be2")
	loseWorker()
	expect("the worker is lost while holding", true, false, "be2")

	r.act(0, AssignItem, ItemReport{}, NotRefused)
	r.act(0, RenewItem, ItemReport{Step: MoveSwitching, Pinned: true}, NotRefused)
	r.refused(ControlJob{Job: 1, Action: PauseJob}, NotRefused)
	loseWorker()
	expect("the worker is lost while switching", true, true, "be2")
	r.act(0, ReopenItem, ItemReport{}, RefusedChanged)
	r.act(0, AssignItem, ItemReport{}, NotRefused) // although the job is paused
	r.act(0, RetainItem, ItemReport{}, NotRefused)
	expect("done", false, false, "")
}

func TestReopeningMakesACleanupDue(t *testing.T) {
	r := newJobRig(t)
	r.startJob(1, JobLimits{Parallel: 1, Attempts: 2}, "user.jane from:be1 to:be2")
	r.act(0, AssignItem, ItemReport{}, NotRefused)
	it := r.act(0, RetainItem, ItemReport{}, NotRefused)
	r.act(0, AssignItem, ItemReport{}, RefusedFull)

	reopen := UpdateJobItem{ID: it.ID, IfVersion: it.Version, Action: ReopenItem}
	r.refused(reopen, RefusedChanged)
	r.refused(SetClusterVersion{Version8}, NotRefused)
	r.refused(reopen, NotRefused)
	r.pass(1)
	if it := r.act(0, AssignItem, ItemReport{}, NotRefused); it.State != ItemCleaning {
		t.Errorf("the item is %v", it.State)
	}
}
