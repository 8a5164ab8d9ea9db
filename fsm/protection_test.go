package fsm

import (
	"testing"

	"murder/internal/mbox"
	"murder/test/kit/safety"
	"murder/test/kit/seed"
)

func (r *rig) changeBackend(name mbox.Server, change func(*Backend)) {
	b, _ := r.m.View().Backend(name)
	b.Name = name
	change(&b)
	r.do(PutBackend{b})
}

func (r *rig) protection(name mbox.Server) Protection {
	p, _ := r.m.View().Protection(name)
	return p
}

// protectedPair has the backend "a" in ProtectionIn, and its replica "b".
func protectedPair(t *testing.T) *rig {
	r := newRig(t)
	r.do(SetClusterVersion{Version7})
	r.changeBackend("a", func(b *Backend) { b.Sync = SyncPrefer })
	r.changeBackend("b", func(b *Backend) { b.ReplicaOf = "a" })
	r.do(ChangeProtection{Backend: "a", Step: ProtectionSetRules, Replica: "b", Witness: "agent", Strict: true})

	join := ChangeProtection{Backend: "a", Step: ProtectionJoin, Replica: "b", Round: r.protection("a").Round + 1}
	r.refused(join, RefusedChanged) // the frontends have not confirmed the rules
	r.do(ChangeProtection{Backend: "a", Step: ProtectionAgree, Announced: r.protection("a").Announced})
	r.do(join)
	r.do(ChangeProtection{Backend: "a", Step: ProtectionEnter, Round: join.Round})
	if p := r.protection("a"); p.Status != ProtectionIn {
		t.Fatalf("got %+v", p)
	}
	return r
}

func TestProtectionEndsWithWhatItWasAbout(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"the mode was off": func(r *rig) {
			r.changeBackend("a", func(b *Backend) { b.Sync = SyncOff })
			r.changeBackend("a", func(b *Backend) { b.Sync = SyncPrefer })
		},
		"the replica was removed": func(r *rig) {
			r.changeBackend("b", func(b *Backend) { b.ReplicaOf = "" })
			r.changeBackend("b", func(b *Backend) { b.ReplicaOf = "a" })
		},
		"another witness": func(r *rig) {
			r.do(ChangeProtection{Backend: "a", Step: ProtectionSetRules, Replica: "b", Witness: "other", Strict: true})
		},
		"another address": func(r *rig) { r.changeBackend("b", func(b *Backend) { b.Host = "clone" }) },
		"a lost quorum":   func(r *rig) { r.do(SetSetting{Key: SettingEpoch, Value: "1"}) },
	} {
		r := protectedPair(t)
		before := r.protection("a")
		change(r)

		r.refused(ChangeProtection{Backend: "a", Step: ProtectionEnter, Round: before.Round}, RefusedChanged)
		sameRules := name == "a lost quorum" || name == "another address"
		if p := r.protection("a"); p.Status == ProtectionIn || p.Announced == 0 && !sameRules {
			t.Errorf(safety.Violation+"%s: got %+v", name, p)
		}
	}
}

func TestProtectionFollowsAFailover(t *testing.T) {
	r := protectedPair(t)
	r.changeBackend("a", func(b *Backend) { b.Fence, b.FencedAt, b.Successor = Fenced, 1000, "b" })
	r.refused(ChangeProtection{Backend: "a", Step: ProtectionDoubt}, RefusedChanged)
	r.refused(ChangeProtection{Backend: "a", Step: ProtectionUnseal, Seal: 1000}, RefusedChanged)
	if p := r.protection("b"); !p.Strict {
		t.Errorf(safety.Violation+"while the replica takes over: %+v", p)
	}

	r.changeBackend("b", func(b *Backend) { b.ReplicaOf, b.Sync = "", SyncPrefer })
	if p := r.protection("b"); !p.AllowsOneCopy() || !p.Strict || p.Since != 1000_000 {
		t.Errorf("the successor: %+v", p)
	}

	r.changeBackend("a", func(b *Backend) { b.Fence, b.Successor, b.ReplicaOf = Unfenced, "", "b" })
	_, kept := r.m.View().Protection("a")
	if p := r.protection("b"); kept || p.Replica != "a" || p.Announced != 0 {
		t.Errorf("after the rejoin: %+v; the old record is kept: %v", p, kept)
	}
}

func TestFrontendsCanOnlyEndTheProtection(t *testing.T) {
	rnd := seed.Rand(t)
	r := joinMembers(protectedPair(t))
	before := r.protection("a")
	for range 200 {
		c := ChangeProtection{Backend: "a", Step: ProtectionStep(rnd.IntN(8)), Replica: "b", Round: before.Round + rnd.Uint64N(2),
			Seal: rnd.Int64N(2), Cause: string(make([]byte, 2*maxCause))}
		node := oneOf(rnd, "f1", "a1")
		if got := r.from(node, c); got.Refusal == NotRefused && (node != "f1" || c.Step != ProtectionDoubt) {
			t.Fatalf(safety.Violation+"%s has taken %+v", node, c)
		}
	}

	if p := r.protection("a"); p.Status != ProtectionOut || p.Round != before.Round || len(p.Cause) > maxCause {
		t.Errorf("got %+v", p)
	}
}

func TestRemovedFrontendMayHaveHadNotes(t *testing.T) {
	replace := RegisterNode{Node{ID: "f1", Role: RoleFrontend, MaxCluster: MaxVersion, Attributes: map[string]string{AttributeAdmission: "99"}}}
	for _, c := range []struct {
		command      Command
		strict, ends bool
	}{{RemoveNode{"f1"}, false, true}, {replace, false, true}, {RemoveNode{"f1"}, true, false}, {RemoveNode{"c2"}, false, false}} {
		r := joinMembers(protectedPair(t))
		if !c.strict {
			r.do(ChangeProtection{Backend: "a", Step: ProtectionSetRules, Replica: "b", Witness: "agent"})
		}

		r.do(c.command)
		if p := r.protection("a"); (p.Status != ProtectionIn) != c.ends {
			t.Errorf(safety.Violation+"%+v: got %+v", c, p)
		}
	}
}
