package names

import (
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

func TestBackend(t *testing.T) {
	known := []mbox.Server{"be1.example.org", "be2.example.org", "be2.example.net", "be3", "be3.example.org", "Twin", "twin"}
	for typed, want := range map[string]mbox.Server{
		"BE1.EXAMPLE.ORG": "be1.example.org", " be1.example.org. ": "be1.example.org", "Be1": "be1.example.org",
		"be3": "be3", "Twin": "Twin", "TWIN": "", "be2": "", "be": "", "be9": "", "": "",
	} {
		if got, _ := Backend(fsm.New().View(), known, typed); got != want {
			t.Errorf("%q: got %q, want %q", typed, got, want)
		}
	}
}

func TestMailbox(t *testing.T) {
	var writes []fsm.Envelope
	for _, name := range []mbox.Name{"user.jane", "user.jane.Entw&APw-rfe", "user.jane.R&-D", "user.j^doe.v1^2", "other.org!user.bob.Sent", "bob", "user.bob",
		"DELETED.user.jane.Old.6B2F4AF2"} {
		writes = append(writes, fsm.Envelope{Command: fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Activate, Name: name, Location: "be1!p", By: mbox.Session{ID: "s"}}}})
	}
	m := fsm.New()
	if _, err := m.Apply(1, fsm.AppendBatch(nil, 0, writes)); err != nil {
		t.Fatal(err)
	}
	ns := mbox.Namespace{Virtual: true, DefaultDomain: "example.org"}
	for typed, want := range map[string]mbox.Name{
		"user.jane.Entw&APw-rfe": "user.jane.Entw&APw-rfe", "user.jane.Entwürfe": "user.jane.Entw&APw-rfe", "user/Jane/Entwu\u0308rfe": "user.jane.Entw&APw-rfe",
		"user/jane/R&D": "user.jane.R&-D", "user/j.doe/v1.2": "user.j^doe.v1^2", "user/bob/Sent@Other.org": "other.org!user.bob.Sent",
		"user/jane@example.org": "user.jane", "Jane@example.org": "user.jane", "bob": "bob", "user/jane/Old": "user.jane.Old",
		"user.jane.entwürfe": "", "user": "", "": "",
	} {
		if got, _ := record(m.View(), ns, typed, true); got != want {
			t.Errorf("%q: got %q, want %q", typed, got, want)
		}
	}
	for _, typed := range []string{"jane", "user.Jane"} {
		if got, _ := record(m.View(), ns, typed, false); got != "" {
			t.Errorf("for a change, %s was taken for %s", typed, got)
		}
	}
}
