package cluster

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"murder/cluster/peer/outcome"
	"murder/test/kit/safety"
)

// The coordinator that is recovered had heard less than the frontend. What only the frontend has is lost, so its copy must
// not be called current; it throws that copy away and has the leader's after the next start.
func TestLearnerAheadOfRecovery(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	write(t, r.nodes["f1"], activate("user.before"))
	r.equalDigests()
	r.kill("c1")
	cfg := r.cfgs["c1"]
	behind := t.TempDir()
	if err := os.CopyFS(behind, os.DirFS(cfg.DataDir)); err != nil {
		t.Fatal(err)
	}
	r.open(cfg)
	for i := range 20 {
		write(t, r.nodes["f1"], activate(fmt.Sprint("user.lost", i)))
	}
	r.equalDigests()
	r.kill("c1")

	ended := r.mayEnd("f1")
	cfg = r.cfgs["c1"]
	cfg.DataDir = behind
	if _, err := Recover(cfg); err != nil {
		t.Fatal(err)
	}
	n := r.open(cfg)
	write(t, n, activate("user.after"))
	f := r.nodes["f1"]
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := f.Barrier(ctx); err == nil {
		if _, known := f.View().Get("user.after"); !known {
			t.Error(safety.Violation + "a copy of before the recovery is called current")
		}
	}
	select {
	case code := <-ended:
		if code != outcome.ExitStore {
			t.Errorf("exit code %d", code)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("the frontend keeps its copy")
	}
	r.kill("f1")
	r.open(r.cfgs["f1"])
	write(t, r.nodes["f1"], activate("user.last"))
	r.equalDigests()
	mustHave(t, r.nodes["f1"], "user.after")
	if _, known := r.nodes["f1"].View().Get("user.lost1"); known {
		t.Error(safety.Violation + "what was lost came back")
	}
}
