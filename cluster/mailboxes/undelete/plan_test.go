package undelete

import (
	"fmt"
	"strings"
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

func TestPlan(t *testing.T) {
	var writes []fsm.Envelope
	add := func(name, server string) {
		writes = append(writes, fsm.Envelope{Command: fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Activate, Name: mbox.Name(name),
			Location: mbox.Location(server + "!p"), By: mbox.Session{ID: "s"}}}})
	}
	for _, inbox := range []string{"user.jane", "user.again", "user.jane.Taken", "user.heir", "user.kept"} {
		add(inbox, "be1")
	}
	add("user.moved", "be2")
	for _, c := range []struct {
		name string
		at   int
	}{
		{"user.jane.A", 0x1000}, {"user.jane.A", 0x2001}, {"user.jane.A.B", 0x2000}, {"user.jane.A.Old", 0x100}, {"user.jane.AB", 0x100}, {"user.jane.Taken", 0x500},
		{"user.gone", 0x3000}, {"user.gone.Sent", 0x3001}, {"user.gone.Trash", 0x2FFF}, {"user.again", 0x3000}, {"user.again.Sent", 0x3000}, {"user.moved.X", 0x100},
		{"user.heir", 0x1000}, {"user.heir.Private", 0x1001}, {"user.heir.Own", 0x4000},
		{"user.twice", 0x1000}, {"user.twice.Old", 0x1001}, {"user.twice.New", 0x4000}, {"user.twice", 0x5000},
		{"user.aside", 0x7FFFF000}, {"user.aside.Old", 0x7FFFF000}, {"user.aside.New", 0x4000},
		{"user.kept.Old", 0x7FFFF000}, {"user.kept.New", 0x4000},
	} {
		add(fmt.Sprintf("DELETED.%s.%08X", c.name, c.at), "be1")
	}
	m := fsm.New()
	if _, err := m.Apply(1, fsm.AppendBatch(nil, 0, writes)); err != nil {
		t.Fatal(err)
	}
	for req, want := range map[Request]string{
		{Name: "user/jane/A"}:                              "user.jane.A 2001, user.jane.A.B 2000",
		{Name: "jane"}:                                     "user.jane.A 2001, user.jane.A.B 2000",
		{Name: "user.jane.A", All: true}:                   "user.jane.A 2001, user.jane.A.B 2000, user.jane.A.Old 100",
		{Name: "DELETED.user.jane.A.00001000"}:             "user.jane.A 1000",
		{Name: "gone"}:                                     "user.gone 3000, user.gone.Sent 3001",
		{Name: "again", To: "user/again/Zurück"}:           "user.again.Zur&APw-ck 3000, user.again.Zur&APw-ck.Sent 3000",
		{Name: "again"}:                                    "error: user.again exists, and is never overwritten; the copy of user.again is from an earlier user",
		{Name: "again", All: true}:                         "error: user.again exists, and is never overwritten; the copy of user.again is from an earlier user",
		{Name: "user.heir.Private"}:                        "error: user.heir exists, and is never overwritten; the copy of user.heir.Private is from an earlier user",
		{Name: "heir", All: true}:                          "user.heir.Own 4000",
		{Name: "twice", All: true}:                         "user.twice 5000, user.twice.New 4000",
		{Name: "aside", All: true}:                         "user.aside 7FFFF000, user.aside.Old 7FFFF000",
		{Name: "kept", All: true}:                          "user.kept.New 4000, user.kept.Old 7FFFF000",
		{Name: "heir"}:                                     "user.heir.Own 4000",
		{Name: "user.jane.Taken"}:                          "error: user.jane.Taken exists, and is never overwritten (bring the copy back under another name with --to, such as --to user.jane.Taken-recovered)",
		{Name: "user.gone.Sent"}:                           "error: user gone has no inbox",
		{Name: "user.moved.X"}:                             "error: DELETED.user.moved.X.00000100 is on be1, but user moved is on be2",
		{Name: "user.jane.A", To: "user.nobody.Recovered"}: "error: \"user.nobody.Recovered\" is not a name below an existing mailbox",
		{Name: "user"}:                                     "error: the map has no deleted copy",
	} {
		report, err := plan(m.View(), mbox.Namespace{}, req)
		var got []string
		for _, f := range report.Folders {
			got = append(got, fmt.Sprintf("%s %X", f.Name, f.Deleted.Unix()))
		}
		if err == nil && strings.Join(got, ", ") != want || err != nil && !strings.HasPrefix("error: "+err.Error(), want) {
			t.Errorf("%+v: got %q, %v; want %s", req, got, err, want)
		}
	}
}

func TestSetAsideCopyIsNoted(t *testing.T) {
	for name, want := range map[mbox.Name]bool{"DELETED.user.jane.A.7FFFF000": true, "DELETED.user.jane.A.6B309C2C": false} {
		got := strings.Join(notes(mbox.Namespace{}, []Folder{{Name: "user.jane.A", Copy: name}}, 1), " ")
		if strings.Contains(got, "earlier user") != want {
			t.Errorf("%s: %s", name, got)
		}
	}
}
