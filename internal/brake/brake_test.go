package brake_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"murder/fsm"
	"murder/internal/brake"
	"murder/internal/mbox"
)

// directory applies writes to a real state machine.
type directory struct{ m *fsm.Machine }

func (d directory) View() mbox.View { return d.m.View() }

func (d directory) do(c fsm.Command) (mbox.Verdict, error) {
	if !d.m.View().Enabled(c) {
		return mbox.Verdict{Outcome: mbox.Unsupported}, nil
	}
	applied, err := d.m.Apply(d.m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}}))
	if err != nil {
		return mbox.Verdict{}, err
	}
	return applied.Results[0].Verdict, nil
}

func (d directory) Write(_ context.Context, writes []mbox.Write) (verdicts []mbox.Verdict, err error) {
	for _, w := range writes {
		v, err := d.do(fsm.CommandFor(w, 0))
		if err != nil {
			return nil, err
		}
		verdicts = append(verdicts, v)
	}
	return verdicts, nil
}

// newDirectory has the names on server a, or on b if they end in "@b".
func newDirectory(t *testing.T, version uint32, names ...string) directory {
	t.Helper()
	d := directory{fsm.New()}
	if _, err := d.do(fsm.SetClusterVersion{Version: version}); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		at := mbox.Location("a!p")
		if rest, ok := strings.CutSuffix(name, "@b"); ok {
			name, at = rest, "b!p"
		}
		d.activate(t, name, at, "u\tl\t")
	}
	return d
}

func (d directory) activate(t *testing.T, name string, at mbox.Location, acl mbox.ACL) {
	t.Helper()
	if _, err := d.Write(t.Context(), []mbox.Write{{Kind: mbox.Activate, Name: mbox.Name(name), Location: at, ACL: acl}}); err != nil {
		t.Fatal(err)
	}
}

func (d directory) report(names ...string) brake.Report {
	r := brake.Report{Server: "a"}
	for _, name := range names {
		e, _ := d.View().Get(mbox.Name(name))
		r.Lacking = append(r.Lacking, e)
	}
	return r
}

func (d directory) apply(t *testing.T, r brake.Report, want brake.Result) {
	t.Helper()
	if got, err := brake.Apply(t.Context(), d, r); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func folders(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("user.u.f", i))
	}
	return names
}

func TestWhatIsKept(t *testing.T) {
	d := newDirectory(t, 4, "user.u", "user.u.a", "user.u.a.b", "ex.org!user.v^w", "ex.org!user.v^w.a", "user.gone.a",
		"user.far@b", "user.far.a", "shared", "shared.a", "shared.a.b", "comp.lang.go", "team@b", "team.a",
		"DELETED.user.u.a.5F00", "ex.org!DELETED.user.x.5F00")
	for _, c := range []struct{ lacking, kept string }{
		{"user.u", "user.u"},
		{"user.u.a user.u.a.b", ""},
		{"user.u.a.b user.u", "user.u.a.b user.u"},
		{"ex.org!user.v^w.a ex.org!user.v^w user.u.a", "ex.org!user.v^w.a ex.org!user.v^w"},
		{"user.gone.a user.far.a", ""},
		{"shared.a shared.a.b", ""},
		{"shared shared.a.b", "shared shared.a.b"},
		{"comp.lang.go team.a", "comp.lang.go team.a"},
		{"DELETED.user.u.a.5F00 ex.org!DELETED.user.x.5F00", ""},
	} {
		lacking := strings.Fields(c.lacking)
		remove, keep := brake.Decide(d.View(), d.report(lacking...))
		var kept []string
		for _, e := range keep {
			kept = append(kept, string(e.Name))
		}
		if !slices.Equal(kept, strings.Fields(c.kept)) || len(remove)+len(keep) != len(lacking) {
			t.Errorf("lacking %s: kept %q and removed %d, want kept %q", c.lacking, kept, len(remove), c.kept)
		}
	}
}

func TestLimit(t *testing.T) {
	for _, c := range []struct{ records, lacking, removed int }{{50, 20, 20}, {50, 21, 0}, {3000, 30, 30}, {3000, 31, 0}} {
		d := newDirectory(t, 4, append(folders(c.records-1), "user.u")...)
		d.apply(t, d.report(folders(c.lacking)...), brake.Result{Removed: c.removed, Kept: c.lacking - c.removed})
		if got := brake.Engaged(d.View(), "a"); got != (c.removed == 0) {
			t.Errorf("%+v: engaged is %t", c, got)
		}
	}
}

func TestEarlierReportsCount(t *testing.T) {
	d := newDirectory(t, 4, append(folders(30), "user.u", "user.v", "user.v.a")...)
	d.apply(t, d.report("user.v"), brake.Result{Kept: 1})
	d.apply(t, d.report("user.v.a"), brake.Result{Kept: 1})
	r := d.report("user.u.f29")
	r.Removed = 18
	d.apply(t, r, brake.Result{Kept: 1})
	d.apply(t, d.report(folders(18)...), brake.Result{Kept: 18})

	missing := brake.Missing(d.View())["a"]
	if n, err := brake.Release(t.Context(), d, missing, mbox.Session{}); n != 21 || err != nil || brake.Engaged(d.View(), "a") {
		t.Errorf("released %d, %v", n, err)
	}
	if n, err := brake.Forget(t.Context(), d, missing, mbox.Session{}); n != 0 || err != nil {
		t.Errorf("forgot %d mailboxes that are back, %v", n, err)
	}
}

func TestChangedRecordIsLeftAlone(t *testing.T) {
	d := newDirectory(t, 4, "user.u", "user.u.a", "user.v@b")
	r := d.report("user.u.a", "user.v")
	d.activate(t, "user.u.a", "a!p", "u\tlr\t")
	d.apply(t, r, brake.Result{})
}

// otherAgent is the map at the agent of another backend.
type otherAgent struct{ directory }

func (otherAgent) Write(_ context.Context, writes []mbox.Write) ([]mbox.Verdict, error) {
	return slices.Repeat([]mbox.Verdict{{Outcome: mbox.NotPermitted}}, len(writes)), nil
}

func TestWriteWithoutPermissionFails(t *testing.T) {
	d := newDirectory(t, fsm.MaxVersion, "user.ann")
	removed, err := brake.Forget(t.Context(), otherAgent{d}, d.report("user.ann").Lacking, mbox.Session{})
	if removed != 0 || err == nil {
		t.Errorf("%d removed, with the error %v", removed, err)
	}
}
