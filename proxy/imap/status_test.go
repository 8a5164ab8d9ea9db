package imap

import "testing"

func TestMailboxIDIsRequestedSeparately(t *testing.T) {
	for items, want := range map[string]string{
		"(UNSEEN mailboxid SIZE)": "(UNSEEN SIZE)(MAILBOXID)",
		"(MAILBOXID)":             "(MAILBOXID)",
		"(UNSEEN)":                "(UNSEEN)",
		"(UNSEEN MAILBOXID":       "(UNSEEN MAILBOXID",
		"":                        "",
	} {
		if others, id := splitID(items); others+id != want {
			t.Errorf("%q: %q and %q", items, others, id)
		}
	}
	const head = `* STATUS "MAILBOXID (a)" `
	if got := joinID([]byte(head+"(SIZE 1)\r\n"), []byte(head+"(MAILBOXID (x))\r\n")); string(got) != head+"(SIZE 1 MAILBOXID (x))\r\n" {
		t.Errorf("%q", got)
	}
}
