package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
)

// All nodes were switched off for longer than their certificates last: they know each other, and renew them.
func TestLongSleep(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 1)
	write(t, r.nodes["f1"], activate("user.before"))
	r.equalDigests()
	all := []string{"c1", "c2", "c3", "f1"}
	for _, id := range all {
		if err := r.nodes[id].Shutdown(testContext(t)); err != nil {
			t.Fatal(err)
		}
		r.jump(id, 100*24*time.Hour)
	}
	for _, id := range all {
		r.open(r.cfgs[id])
	}
	write(t, r.nodes["f1"], activate("user.after"))
	r.eventually("all have new certificates", func() bool {
		for _, id := range all {
			n := r.nodes[id]
			if e := n.engine.Load(); e.keys.Certificate().NotAfter.Before(n.now()) {
				return false
			}
		}
		return true
	})
	r.equalDigests()
}

// A leader's clock is wrong, by more than certificates last or by less. It finds its certificate expired, and that of others. The
// others judge by their own clocks: nobody is cut off, also not a frontend that comes back and remembers nobody, or one that
// joins.
func TestLeaderOfTomorrow(t *testing.T) {
	t.Parallel()
	for _, days := range []int{60, 200} {
		t.Run(fmt.Sprint(days, " days"), func(t *testing.T) {
			t.Parallel()
			r := startRig(t, 3, 1)
			l := r.waitLeader()
			id := l.cfg.NodeID
			before := l.engine.Load().keys.Certificate()
			r.jump(id, time.Duration(days)*24*time.Hour)
			r.eventually("it has tried to get a certificate of its time", func() bool {
				return slices.ContainsFunc(l.ownStatus().Findings, func(f admin.Finding) bool { return f.Kind == "certificate" }) ||
					!l.engine.Load().keys.Certificate().Equal(before)
			})
			if says := slices.ContainsFunc(l.Findings(testContext(t)), func(f admin.Finding) bool {
				return f.Kind == "certificate" && f.Subject == id && strings.Contains(f.Detail, "the time here is")
			}); says != (days == 200) {
				t.Errorf("its clock is spoken of: %v", says)
			}
			if leaf := l.engine.Load().keys.Certificate(); leaf.NotBefore.After(time.Now()) {
				t.Errorf("the leader shows a certificate that begins at %s", leaf.NotBefore)
			}
			r.sever() // all connections begin anew
			write(t, r.nodes["f1"], activate("user.during"))
			r.kill("f1")
			write(t, r.open(r.cfgs["f1"]), activate("user.forgetful"))
			r.kill(id)
			r.waitLeader()
			r.open(r.cfgs[id])
			write(t, r.nodes["f1"], activate("user.after"))
			r.equalDigests()
		})
	}
}
