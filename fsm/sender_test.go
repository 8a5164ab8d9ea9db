package fsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"murder/internal/mbox"
	"murder/test/kit/safety"
	"murder/test/kit/seed"
)

const admitted = 5

// joinMembers raises the cluster to Version7, with a coordinator, a frontend and the agent of srvA.
func joinMembers(r *rig) *rig {
	r.do(SetClusterVersion{Version7})
	for i, id := range []string{"c2", "f1", "a1"} {
		r.do(RegisterNode{Node{ID: id, Role: Role(1 + i), MaxCluster: MaxVersion,
			Attributes: map[string]string{AttributeAdmission: fmt.Sprint(admitted)}}})
	}
	r.do(GrantBackend("a1", srvA))
	return r
}

func (r *rig) from(node string, c Command) Result {
	return r.batch(Envelope{Command: c, Sender: Sender{node, admitted}})[0]
}

func oneOf[T any](rnd *rand.Rand, choices ...T) T { return choices[rnd.IntN(len(choices))] }

func arbitraryWrite(rnd *rand.Rand) Command {
	session := by(oneOf(rnd, "a1-p-1", "a1-p-1", "push/a1-p-1", "repair/a1", "c2-p-1", "a1-x-p-1", "restore", ""),
		srvA, mbox.SessionFlags(rnd.Uint32()))
	session.Servers = oneOf(rnd, session.Servers, nil, []mbox.Server{srvB}, []mbox.Server{srvA, srvB})
	return CommandFor(mbox.Write{Kind: mbox.Kind(1 + rnd.IntN(int(mbox.MarkPresent))), By: session, ACL: acl,
		Name:     oneOf[mbox.Name](rnd, "user.ann", "user.bob", "user.new"),
		Location: mbox.At(oneOf(rnd, srvA, srvA, srvB, "elsewhere"), "p"), IfIndex: oneOf(rnd, 0, rnd.Uint64N(10))}, 1000)
}

func arbitraryCommand(rnd *rand.Rand) Command {
	id := oneOf(rnd, "c2", "f1", "a1", "new")
	key := oneOf(rnd, AttributeAdmission, attributeBackend+string(AllBackends), "authority", SettingIncomplete)
	return oneOf(rnd, arbitraryWrite(rnd),
		Command(RegisterNode{Node{ID: id, Role: Role(1 + rnd.IntN(3)), MaxCluster: MaxVersion,
			Attributes: map[string]string{key: "1"}}}),
		Command(RegisterProposer{id, fmt.Sprint(rnd.Int())}),
		Command(SetNodeState{id, NodeDraining}),
		Command(SetNodeAttribute{id, key, "1"}),
		Command(RemoveNode{id}),
		Command(SetSetting{Key: key, Value: "1"}),
		Command(LockUser{UserLock{User: "ann"}}),
		Command(UnlockUser{"bob"}),
		Command(put("ann", id, CredentialRemoved)),
		Command(PutToken{Token: Token{ID: "stolen", ExpiresUnix: 1}}),
		Command(PutBackend{Backend{Name: "elsewhere"}}),
		Command(RecordAudit{AuditRecord{At: rnd.Int64(), Node: id}}))
}

func TestLearnersCannotPreventTheirRemoval(t *testing.T) {
	rnd := seed.Rand(t)
	for range 20 {
		r := joinMembers(newRig(t))
		r.do(PutToken{Token: Token{ID: "stolen", ExpiresUnix: 1}})
		own := r.from("c2", RegisterProposer{NodeID: "c2"})
		before := r.m.View()
		misbehave := func() {
			for range 200 {
				r.batch(Envelope{Proposer: rnd.Uint64N(3), Incarnation: 1, Sequence: rnd.Uint64N(8),
					LowWater: oneOf(rnd, 0, rnd.Uint64N(8)), Command: arbitraryCommand(rnd),
					Sender: Sender{oneOf(rnd, "f1", "a1"), admitted}})
			}
		}

		misbehave()
		for i := range oneOf(rnd, 0, maxSettings+1) {
			r.from("f1", SetSetting{Key: fmt.Sprint(SettingBackend, i), Value: "1"})
		}
		for n := range r.m.View().Nodes {
			if was, _ := before.Node(n.ID); was.Role != n.Role || !maps.Equal(was.Attributes, n.Attributes) {
				t.Fatalf(safety.Violation+"a learner changed %+v to %+v", was, n)
			}
		}

		// A removal and a key rotation each store a new setting.
		for i, c := range []Command{SetSetting{Key: "removed", Value: "x"}, RemoveNode{"f1"}, RemoveNode{"a1"},
			LockUser{UserLock{User: "bob"}}, SetSetting{"authority", "new", IfAbsent}, RevokeToken{"stolen"}} {
			got := r.batch(Envelope{Proposer: own.Proposer, Incarnation: own.Incarnation, Sequence: uint64(1 + i),
				Command: c, Sender: Sender{"c2", admitted}})[0]
			if got.Repeat || got.Refusal != NotRefused || got.Outcome != mbox.Done {
				t.Fatalf(safety.Violation+"%#v: %+v", c, got)
			}
			misbehave()
		}

		v := r.m.View()
		_, locked := v.UserLock("bob")
		if !locked || v.nodes.Len() != 1 || v.tokens.Len()+v.backends.Len() > 0 || v.Setting("authority") != "new" {
			t.Fatalf(safety.Violation+"locked: %v; %d nodes, %d tokens, %d backends; CA %q",
				locked, v.nodes.Len(), v.tokens.Len(), v.backends.Len(), v.Setting("authority"))
		}

		r.do(RegisterNode{Node{ID: "f1", Role: RoleFrontend, MaxCluster: MaxVersion,
			Attributes: map[string]string{AttributeAdmission: fmt.Sprint(admitted + 1)}}})
		digest := r.m.Digest()
		misbehave()
		if r.m.Digest() != digest {
			t.Fatal(safety.Violation + "a removed or replaced node changed the state")
		}
		restored(t, r.m)
	}
}

func TestFrontendCannotUseUpTheLocks(t *testing.T) {
	r := joinMembers(newRig(t))
	for i := range maxUserLocks {
		r.from("f1", LockUser{UserLock{User: fmt.Sprint(i)}})
	}

	lock := LockUser{UserLock{User: "bob"}}
	if got := r.from("f1", lock); got.Refusal != RefusedFull {
		t.Errorf("one more of the frontend: %+v", got)
	}
	if got := r.from("c2", lock); got.Refusal != NotRefused {
		t.Errorf("one of a coordinator: %+v", got)
	}
}

func TestCommandsThatAnAgentCannotSend(t *testing.T) {
	r := joinMembers(newRig(t))
	huge := strings.Repeat("x", maxRow/2)
	for i, c := range []Command{
		put("bob", "a", CredentialRemoved), LockUser{UserLock{User: "bob"}}, UnlockUser{"bob"}, GrantBackend("a1", srvB), UseBackendPassword{Name: srvB},
		SetSetting{Key: SettingIncomplete, Value: IncompleteRestoring},
		SetSetting{Key: SettingBackend + string(srvB), Value: "1"},
		SetSetting{Key: SettingBackend + string(srvA), Value: "no time"},
		RegisterNode{Node{ID: "a1", Role: RoleAgent, MaxCluster: MaxVersion, Address: huge}},
		MailboxWrite{Write: reserve("user.ann", mbox.At(srvA, "p"), by("a1-p-"+huge, srvA))},
	} {
		if got := r.from("a1", c); got.Refusal != RefusedSender {
			t.Errorf("%d, %T: %+v", i, c, got)
		}
	}
}

func TestAgentWritesOnlyItsOwnRecords(t *testing.T) {
	r, rnd := joinMembers(newRig(t)), seed.Rand(t)
	r.write(activate("user.bob", mbox.At(srvB, "p"), acl, by("c2-p-1", srvB)))
	r.write(reserve("user.new", mbox.At(srvB, "p"), by("c2-p-1", srvB)))
	lease, _ := r.m.View().Lease("c2-p-1")

	changes := 0
	for range 20_000 {
		c := arbitraryWrite(rnd)
		r.from("a1", c)
		for _, change := range r.last.Changes {
			changes++
			if change.Name != "user.ann" || change.State != mbox.Absent && change.Location.Server() != srvA {
				t.Fatalf(safety.Violation+"%+v caused %+v", c, change)
			}
		}

		w, _ := c.(MailboxWrite)
		overwrites := w.Name == "user.bob" && w.Kind != mbox.Reserve && w.Kind != mbox.EndSession
		if overwrites && r.m.View().MayPassOn("a1", w.Write) {
			t.Fatalf(safety.Violation+"%+v may go to a Cyrus master", w)
		}
	}

	if now, _ := r.m.View().Lease("c2-p-1"); now != lease || changes == 0 {
		t.Errorf("another node's lease was %+v, and is %+v; %d changes of the agent's own", lease, now, changes)
	}
}

func TestAgentTakesOverOnlyWhatMovesToIt(t *testing.T) {
	for target, want := range map[mbox.Server]mbox.Server{srvA: srvA, "third": srvB, "": srvA} {
		r := joinMembers(newRig(t))
		r.write(activate("user.bob", mbox.At(srvB, "p"), acl, by("c2-p-1", srvB)))
		if target != "" { // otherwise an XFER by hand
			r.startJob(1, JobLimits{Parallel: 1, Attempts: 2}, fmt.Sprintf("user.bob from:%s to:%s", srvB, target))
			r.act(0, AssignItem, ItemReport{}, NotRefused)
			r.act(0, RenewItem, ItemReport{Step: MoveSwitching}, NotRefused)
		}
		r.write(deactivate("user.bob", mbox.At(srvB, "p"), by("c2-p-1", srvB)))

		r.from("a1", MailboxWrite{Write: activate("user.bob", mbox.At(srvA, "p"), acl, by("a1-p-1", srvA))})
		if got := r.get("user.bob").Location.Server(); got != want {
			t.Errorf("move to %q: the record is at %s, want %s", target, got, want)
		}
	}
}

func TestGrantFollowsItsBackend(t *testing.T) {
	r := joinMembers(newRig(t))
	r.do(PutBackend{Backend{Name: srvA}})
	r.do(RenameBackend{Old: srvA, OldIndex: r.index, Backend: Backend{Name: "renamed", FormerNames: []mbox.Server{srvA}}})
	if v := r.m.View(); !v.WritesFor("a1", srvA) || !v.WritesFor("a1", "renamed") {
		t.Error("the agent has lost its renamed backend")
	}

	r.do(RemoveBackend{"renamed", r.index})
	if agent, _ := r.m.View().Node("a1"); len(agent.Backends()) > 0 {
		t.Errorf("after the removal, the agent has %v", agent.Backends())
	}
}

func TestGrantOutlastsAFormerName(t *testing.T) {
	r := joinMembers(newRig(t))
	r.do(RenameBackend{Old: srvA, Backend: Backend{Name: "renamed", FormerNames: []mbox.Server{srvA}}})
	r.do(PutBackend{Backend{Name: "renamed", Index: r.index}})

	v := r.m.View()
	if !v.WritesFor("a1", "renamed") {
		t.Error("the agent has lost its backend")
	}
	if v.WritesFor("a1", srvA) {
		t.Error(safety.Violation + "the agent may write for the next backend of the former name")
	}
}

func TestReplicaDeletesItsCopyThroughItsAgent(t *testing.T) {
	r := joinMembers(newRig(t))
	r.do(PutBackend{Backend{Name: srvA, ReplicaOf: srvB}})
	r.write(activate("user.bob", mbox.At(srvB, "p"), acl, by("c2-p-1", srvB)))

	for _, servers := range [][]mbox.Server{{srvA}, {srvB, srvA}, nil} {
		got := r.from("a1", MailboxWrite{Write: remove("user.bob", mbox.Session{ID: "a1-p-1", Servers: servers})})
		if got.Outcome != mbox.Done || len(r.last.Changes) > 0 {
			t.Errorf("an identity for %v: %v, with the changes %v", servers, got.Outcome, r.last.Changes)
		}
	}
}

func TestLearnersCannotUseUpTheProposers(t *testing.T) {
	r := joinMembers(newRig(t))
	for i := range maxIncarnations {
		id := fmt.Sprint("learner", i/maxIncarnationsOfNode)
		r.do(RegisterNode{Node{ID: id, Role: RoleFrontend, MaxCluster: MaxVersion}})
		r.from(id, RegisterProposer{id, fmt.Sprint(i)})
	}

	if got := r.from("f1", RegisterProposer{NodeID: "f1"}); got.Refusal != RefusedFull {
		t.Errorf("one more of a frontend: %+v", got)
	}
	if got := r.from("c2", RegisterProposer{NodeID: "c2"}); got.Refusal != NotRefused {
		t.Errorf("one of a coordinator: %+v", got)
	}
	restored(t, r.m)
}
