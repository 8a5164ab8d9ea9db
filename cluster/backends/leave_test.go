package backends

import (
	"io"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

func TestLeaveRefusals(t *testing.T) {
	put := func(b fsm.Backend) fsm.Command { return fsm.PutBackend{Backend: b} }
	cordoned, other := put(fsm.Backend{Name: "be1", Drain: true}), put(fsm.Backend{Name: "be2"})
	agent := fsm.RegisterNode{Node: fsm.Node{ID: "a1", Role: fsm.RoleAgent, Address: "a1:1", MaxCluster: fsm.MaxVersion}}
	move := fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Deactivate, Name: "user.a", Location: "be1!p"}}

	for want, commands := range map[string][]fsm.Command{
		"backend cordon be1":      nil,
		"has the replica be2":     {cordoned, put(fsm.Backend{Name: "be2", ReplicaOf: "be1"})},
		"backend switch-over be2": {other, put(fsm.Backend{Name: "be1", Drain: true, ReplicaOf: "be2"})},
		"It has failed over":      {other, put(fsm.Backend{Name: "be1", Drain: true, Fence: fsm.Fenced, Successor: "be2"})},
		"It has replaced be2":     {cordoned, put(fsm.Backend{Name: "be2", Fence: fsm.Fenced, Successor: "be1"})},
		"transferring 1 mailbox":  {cordoned, move},
		"lacks 1 mailbox":         {cordoned, fsm.MarkMailbox{Write: mbox.Write{Kind: mbox.MarkMissing, Name: "user.a", IfIndex: 2}}},
		"still has the agent a1":  {cordoned, agent, fsm.GrantBackend("a1", "be1")},
	} {
		r := newRegistry(t, fsm.Version7)
		for _, c := range commands {
			if err := r.host.Propose(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}

		_, err := r.leave(t.Context(), admin.BackendRemoval{Server: "be1", Apply: true})
		if err == nil || !strings.Contains(err.Error(), want) || records(r.host.State(), "be1") != 1 {
			t.Errorf("want a refusal with %q, got %v", want, err)
		}
	}
}

func TestAgentCannotRemoveABackend(t *testing.T) {
	r := newRegistry(t, fsm.Version7)
	r.host.Role = identity.Agent
	_, err := r.leave(t.Context(), admin.BackendRemoval{Server: "be1", Apply: true})
	if err == nil || !strings.Contains(err.Error(), "on a coordinator") {
		t.Errorf("got %v", err)
	}
}

func TestLeaveWithAnUnsearchedBackend(t *testing.T) {
	v := newRegistry(t, fsm.Version7).host.State()
	for err, want := range map[error]int{io.EOF: 1, cyrusadmin.ErrNoIdentity: 0} {
		var p leavePlan
		p.addCopy(v, "be2", "", err)
		if len(p.unsearched) != want || len(p.Notes) != 1 || len(p.Obstacles) > 0 {
			t.Errorf("%v: %+v", err, p)
		}
	}
}

func TestLeaveNamesLockedUsers(t *testing.T) {
	r := newRegistry(t, fsm.Version7)
	for _, user := range []string{"a", "elsewhere"} {
		if err := r.host.Propose(t.Context(), fsm.LockUser{Lock: fsm.UserLock{User: user}}); err != nil {
			t.Fatal(err)
		}
	}

	p, err := r.prepareLeave(t.Context(), "be1")
	if err != nil || !strings.Contains(admin.Printable(strings.Join(p.Notes, " ")), "for user in a; do "+admin.CyrusCommand("cyr_deny", "-s 'imap*,")) {
		t.Errorf("got %q, %v", p.Notes, err)
	}
}
