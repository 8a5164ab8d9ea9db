package operator

import (
	"context"
	"slices"
	"strings"
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

func TestPlanForget(t *testing.T) {
	t.Parallel()
	m := fsm.New()
	var others standbys
	do := func(c fsm.Command) {
		t.Helper()
		if _, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}})); err != nil {
			t.Fatal(err)
		}
	}
	mark := func(kind mbox.Kind, name mbox.Name) {
		e, _ := m.View().Get(name)
		do(fsm.CommandFor(mbox.Write{Kind: kind, Name: name, IfIndex: e.Index}, 0))
	}
	refused := func(req ForgetRequest, want string) {
		t.Helper()
		if _, _, err := planForget(t.Context(), m.View(), others, req); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", req, err, want)
		}
	}
	do(fsm.MailboxWrite{Write: act("user.here", "b1!p", "s1")})
	do(fsm.SetClusterVersion{Version: 4})
	refused(ForgetRequest{Server: "b1"}, "no mailbox is missing")
	for _, name := range []mbox.Name{"user.a", "user.a.x", "user.ab", "user.claimed"} {
		do(fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Activate, Name: name, Location: "b1!p"}})
		mark(mbox.MarkMissing, name)
	}
	do(fsm.MailboxWrite{Write: act("user.claimed", "b2!p", "s2")})
	refused(ForgetRequest{Server: "b9"}, "no mailbox on b9")
	refused(ForgetRequest{Server: "b1", Name: "user.here"}, "neither user.here nor")
	refused(ForgetRequest{Server: "b1", Name: "user.claimed"}, "another backend has a copy")

	one, _, err := planForget(t.Context(), m.View(), others, ForgetRequest{Server: "b1", Name: "user.a"})
	if err != nil || !slices.Equal(one.Names, []string{"user.a", "user.a.x"}) {
		t.Errorf("one user: %+v, %v", one, err)
	}
	all, records, err := planForget(t.Context(), m.View(), others, ForgetRequest{Server: "b1"})
	if err != nil || len(records) != 3 || all.Mailboxes != 3 || all.Inboxes != 2 || all.Claimed != 1 {
		t.Errorf("all: %+v, %v", all, err)
	}
	mark(mbox.MarkPresent, "user.a")
	mark(mbox.MarkMissing, "user.a")
	if again, _, err := planForget(t.Context(), m.View(), others, ForgetRequest{Server: "b1"}); err != nil || again.Fingerprint == all.Fingerprint {
		t.Errorf("a mailbox that was back in between has the same plan: %v", err)
	}

	others = standbys{map[mbox.Server][]mbox.Name{"replica": {"user.ab"}}, []mbox.Server{"old"}}
	refused(ForgetRequest{Server: "b1", Name: "user.ab"}, "replica has user.ab; if b1 cannot be restored, stop it and run murderctl backend fail-over b1")
	rest, _, err := planForget(t.Context(), m.View(), others, ForgetRequest{Server: "b1"})
	if err != nil || !slices.Equal(rest.Names, one.Names) || rest.Claimed != 2 || !strings.Contains(rest.Plan, "cannot ask old") {
		t.Errorf("with a copy on the replica: %+v, %v", rest, err)
	}
}

type standbys struct {
	has     map[mbox.Server][]mbox.Name
	unknown []mbox.Server
}

func (s standbys) StandbyCopies(context.Context, mbox.Server, []mbox.Name) (map[mbox.Server][]mbox.Name, []mbox.Server) {
	return s.has, s.unknown
}

func (standbys) LostRenames(context.Context, mbox.Server, []mbox.Name) map[mbox.Name]mbox.Name {
	return nil
}

func (standbys) RepeatRenames(context.Context, mbox.Server, map[mbox.Name]mbox.Name) error {
	return nil
}
