package oldmaster

import (
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"murder/internal/mbox"
	"murder/test/kit/mupdateline"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func start(t *testing.T) *Master {
	t.Helper()
	m, err := Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m
}

func login(t *testing.T, m *Master) *mupdateline.Conn {
	t.Helper()
	c, err := mupdateline.Login(m.Addr(), User, Password)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// What Cyrus 3.6.1 answers, command for command.
func TestRules(t *testing.T) {
	t.Parallel()
	m := start(t)
	c := login(t, m)
	for _, step := range []struct{ command, refusal, row string }{
		{"RESERVE n h!p", "", "RESERVE h!p"},
		{"RESERVE n h1!p1", "mailbox already exists", "RESERVE h!p"},
		{"ACTIVATE n h1!p1 a", "", "MAILBOX h1!p1 a"},
		{"RESERVE n h1!", "mailbox already exists", "MAILBOX h1!p1 a"},
		{"RESERVE n h1!p1", "", "RESERVE h1!p1"},
		{"DEACTIVATE n h9!p9", "mailbox not currently active", "RESERVE h1!p1"},
		{"ACTIVATE n h2! b", "", "MAILBOX h2! b"},
		{"DEACTIVATE n h9!p9", "", "RESERVE h9!p9"},
		{"DELETE n", "", ""},
	} {
		words := strings.Fields(step.command)
		_, err := c.Do(words[0], words[1:]...)
		if (err != nil) != (step.refusal != "") || err != nil && !strings.Contains(err.Error(), step.refusal) {
			t.Errorf("%s: %v, want %q", step.command, err, step.refusal)
		}
		row, err := c.Find("n")
		if got := strings.TrimSpace(row.Kind + " " + row.Location + " " + row.ACL); err != nil || got != step.row {
			t.Errorf("after %s: %q, %v, want %q", step.command, got, err, step.row)
		}
	}
}

// An unknown name ends the process and all sessions with it; the map stays.
func TestUnknownNamesKill(t *testing.T) {
	t.Parallel()
	m := start(t)
	m.Set(mbox.Entry{Name: "r", Location: "h!p", State: mbox.Reserved})
	for i, command := range [][]string{{"DELETE", "n"}, {"DEACTIVATE", "n", "h!p"}, {"DEACTIVATE", "r", "h!p"}} {
		c, other := login(t, m), login(t, m)
		if _, err := c.Do(command[0], command[1:]...); err == nil || Refused(err) {
			t.Errorf("%q: %v, want a closed connection", command, err)
		}
		if _, err := other.Do("NOOP"); err == nil || Refused(err) {
			t.Errorf("another session after %q: %v", command, err)
		}
		if row, err := login(t, m).Find("r"); err != nil || row.Kind != "RESERVE" {
			t.Errorf("after %q: %+v, %v", command, row, err)
		}
		if n := m.Counts().Crashes; n != i+1 {
			t.Errorf("%d crashes after %q", n, command)
		}
	}
}

// A stream shows the present state of a name once for each change, and only when it is asked.
func TestStreamTellsWhenAsked(t *testing.T) {
	t.Parallel()
	m := start(t)
	m.SetTick(time.Hour)
	m.Set(mbox.Entry{Name: "old", Location: "h!p", State: mbox.Active})
	c := login(t, m)
	if rows, err := c.Do("UPDATE"); err != nil || len(rows) != 1 {
		t.Fatalf("dump %+v, %v", rows, err)
	}
	be := &Backend{Server: "be1", Master: m.Addr}
	if err := be.Create("user.a", "a\tl\t"); err != nil {
		t.Fatal(err)
	}
	if err := be.Rename("user.a", "user.b", "a\tl\t"); err != nil {
		t.Fatal(err)
	}
	rows, err := c.Do("NOOP")
	var got []string
	for _, r := range rows {
		got = append(got, r.Kind+" "+r.Name+" "+r.Location)
	}
	want := "DELETE user.a |DELETE user.a |DELETE user.a |MAILBOX user.b be1!|MAILBOX user.b be1!"
	if s := strings.Join(got, "|"); err != nil || s != want {
		t.Errorf("%s, %v, want %s", s, err, want)
	}
	m.SetTick(time.Millisecond)
	late := login(t, m)
	if _, err := late.Do("UPDATE"); err != nil {
		t.Fatal(err)
	}
	if err := be.Expire("user.b"); err != nil {
		t.Fatal(err)
	}
	if row, err := late.Next(); err != nil || row.Kind != "DELETE" {
		t.Errorf("unasked: %+v, %v", row, err)
	}
}

func TestStates(t *testing.T) {
	t.Parallel()
	m := start(t)
	be := &Backend{Server: "be1", Master: m.Addr}
	m.FollowAs("other:3905")
	if err := be.Create("user.a", ""); !Refused(err) || !strings.Contains(err.Error(), "read-only session") {
		t.Errorf("write at a slave: %v", err)
	}
	m.FollowAs("")
	m.Stop()
	if err := be.Create("user.a", ""); err == nil || Refused(err) {
		t.Errorf("write while it is stopped: %v", err)
	}
	if err := m.Restart(); err != nil {
		t.Fatal(err)
	}
	m.Hang()
	done := make(chan error, 1)
	go func() { done <- be.Create("user.a", "") }()
	select {
	case err := <-done:
		t.Errorf("it answers while it hangs: %v", err)
	case <-time.After(20 * time.Millisecond):
	}
	m.Wake()
	if err := <-done; err != nil {
		t.Errorf("after it hung: %v", err)
	}
	m.DieInDump(1)
	c := login(t, m)
	if rows, err := c.Do("UPDATE"); err == nil || len(rows) != 1 {
		t.Errorf("%d rows, %v of a broken dump", len(rows), err)
	}
	m.Empty()
	if len(m.Map()) != 0 || len(m.Writes()) != 2 {
		t.Errorf("%v, %v", m.Map(), m.Writes())
	}
}
