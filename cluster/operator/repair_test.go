package operator

import (
	"fmt"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/kit/safety"
)

func TestResolveOfAReusedName(t *testing.T) {
	t.Parallel()
	for session, reused := range map[string]bool{"backend": true, mbox.RepairSession + "c1": true, mbox.PushSession + "1": false} {
		m := fsm.New()
		do := func(w mbox.Write) {
			t.Helper()
			if _, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: fsm.CommandFor(w, 0)}})); err != nil {
				t.Fatal(err)
			}
		}
		resolve := func(force bool) error {
			r := repair{req: admin.RepairRequest{Do: admin.DoResolve, Holder: "b2", Force: force}, view: m.View(), name: "user.a"}
			r.cur, _ = r.view.Get(r.name)
			return r.decide()
		}
		create, end := act("user.a", "b1!p", "s1"), act("user.a", "b1!p", session)
		do(create)
		if end.Kind, end.Location, end.IfIndex = mbox.Remove, "", m.Index(); session == "backend" {
			end.Kind, end.IfIndex = mbox.Delete, 0
		}
		do(end)
		reserve := create
		reserve.Kind = mbox.Reserve
		do(reserve)
		do(create)
		do(act("user.a", "b2!p", "s2"))
		if err := resolve(false); (err != nil) != reused || reused && !strings.Contains(err.Error(), "may be an earlier owner's") {
			t.Errorf("removed by %s: %v", session, err)
		}
		if err := resolve(true); err != nil {
			t.Errorf("removed by %s, with --force: %v", session, err)
		}
	}
}

func TestResolveToACopyWithRevokedRights(t *testing.T) {
	t.Parallel()
	const owner, shared = "a\tlrswi\t", "a\tlrswi\tcat\tlr\t"
	for _, c := range []struct {
		what    string
		held    []mbox.ACL // in order
		claimed mbox.ACL
		refused bool
	}{
		{"revoked", []mbox.ACL{shared, owner}, shared, true},
		{"denied", []mbox.ACL{shared, shared + "-cat\tr\t"}, shared, true},
		{"granted", []mbox.ACL{owner, shared}, owner, false},
		{"granted only in the copy", []mbox.ACL{owner}, shared, false},
	} {
		m := fsm.New()
		do := func(name mbox.Name, at mbox.Location, session string, acl mbox.ACL) {
			t.Helper()
			w := act(name, at, session)
			w.ACL = acl
			if _, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: fsm.CommandFor(w, 0)}})); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range []mbox.Name{"user.a", "user.a.Other", "user.ab"} {
			do(name, "b1!p", "s1", owner)
			do(name, "b2!p", "s2", owner)
		}
		for _, acl := range c.held {
			do("user.a.Shared", "b1!p", "s1", acl)
		}
		do("user.a.Shared", "b2!p", "s2", c.claimed)
		for _, name := range []mbox.Name{"user.a", "user.a.Other", "user.a.Shared", "user.ab"} {
			for _, force := range []bool{false, true} {
				r := repair{req: admin.RepairRequest{Do: admin.DoResolve, Holder: "b2", Force: force}, view: m.View(), name: name}
				r.cur, _ = r.view.Get(name)
				err, want := r.decide(), c.refused && !force && name != "user.ab"
				if (err != nil) != want || want && !strings.Contains(err.Error(), "user.a.Shared (cat)") {
					t.Errorf("%s, %s, force %t: %v", c.what, name, force, err)
				}
			}
		}
	}
}

func TestResolveAfterTheHistoryOverflows(t *testing.T) {
	t.Parallel()
	const owner, shared = "a\tlrswi\t", "a\tlrswi\tcat\tlr\t"
	m := fsm.New()
	apply := func(c fsm.Command) {
		if _, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}})); err != nil {
			t.Fatal(err)
		}
	}
	activate := func(name mbox.Name, at mbox.Location, acl mbox.ACL) {
		w := act(name, at, string(at))
		w.ACL = acl
		apply(fsm.CommandFor(w, 0))
	}
	resolve := func(name mbox.Name, holder string, force bool) error {
		r := repair{req: admin.RepairRequest{Do: admin.DoResolve, Holder: holder, Force: force}, view: m.View(), name: name}
		r.cur, _ = r.view.Get(name)
		return r.decide()
	}

	apply(fsm.SetClusterVersion{Version: fsm.Version6})
	for _, name := range []mbox.Name{"user.reused", "reused"} {
		activate(name, "b1!p", shared)
		again := act(name, "b1!p", "b1!p")
		again.Kind = mbox.Reserve
		apply(fsm.CommandFor(again, 0))
	}
	activate("user.a", "b1!p", shared)
	activate("user.a", "b1!p", owner)
	for i := range 1 << 15 {
		activate(mbox.Name(fmt.Sprint("user.other.", i)), "b3!p", owner)
	}

	for name, want := range map[mbox.Name]string{
		"user.reused": "was deleted and created again",
		"reused":      "the history is too short",
		"user.a":      "may have been revoked since: user.a (cat)",
	} {
		activate(name, "b2!p", shared)
		if err := resolve(name, "b2", false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf(safety.Violation+"%s: got %v, want %q", name, err, want)
		}
		if err := resolve(name, "b2", true); err != nil {
			t.Errorf("%s with --force: %v", name, err)
		}
		if err := resolve(name, "b1", false); err != nil {
			t.Errorf("%s for its holder: %v", name, err)
		}
	}
}
