package imap

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
)

func TestAdministratorsChangesAreAudited(t *testing.T) {
	changes := make(chan AdminChange, 16)
	r := newRig(t, func(c *Config) { c.Audit = func(change AdminChange) { changes <- change } })
	want := func(d *dialogue, command, record string) {
		t.Helper()
		d.do(command)
		d.do("NOOP") // the record follows the response

		got := "none"
		if len(changes) > 0 {
			c := <-changes
			got = strings.TrimSpace(fmt.Sprintln(c.By, c.Event, c.Subject, c.Details, c.Error))
		}
		if got != record {
			t.Errorf("%q: got %q, want %q", command, got, record)
		}
	}

	root := r.login("A", "cyrus")
	want(root, "create {7+}\r\naudited", "cyrus created audited []")
	want(root, "GETACL audited", "none")
	want(root, "RENAME absent other", "cyrus renamed absent [to other] NO [NONEXISTENT] Mailbox does not exist")
	want(root, `SETMETADATA absent (/private/comment "secret")`, "cyrus annotated absent [] NO [NONEXISTENT] Mailbox does not exist")
	want(r.login("B", "alice"), "SETACL INBOX bob lr", "none")

	acting := r.open("C")
	acting.expect("* OK ...")
	acting.do("AUTHENTICATE PLAIN " + base64.StdEncoding.EncodeToString([]byte("alice\x00cyrus\x00pw")))
	want(acting, "SETACL INBOX bob lrs", "cyrus given an ACL entry user.alice [for bob rights lrs as alice]")
}
