//go:build cyrus

package imapcyrus

import (
	"net/url"
	"regexp"
	"strings"
	"testing"

	"murder/internal/mbox"
	"murder/test/kit/imapline"
)

var referral = regexp.MustCompile(`^\[REFERRAL imap://;AUTH=\*@([^/]+)/([^]]*)\] `)

// refused runs a command that must be answered with a referral, and returns where it leads.
func (c *client) refused(format string, args ...any) (addr, mailbox string) {
	c.t.Helper()
	r, err := c.Conn.Do(format, args...)
	if err != nil {
		c.t.Fatalf("%.60q: %v", format, err)
	}
	return c.follow(format, r)
}

func (c *client) follow(command string, r imapline.Reply) (addr, mailbox string) {
	c.t.Helper()
	found := referral.FindStringSubmatch(r.Text)
	if r.Status != "NO" || found == nil {
		c.t.Fatalf("%.60q: no referral: %+v", command, r)
	}
	name, err := url.PathUnescape(found[2])
	if err == nil {
		mailbox, err = mbox.EncodeUTF7(name)
	}
	if err != nil || strings.ContainsAny(found[2], " \"") {
		c.t.Errorf("%.60q: %q is no URL: %v", command, found[2], err)
	}
	return found[1], mailbox
}

// removeLast leaves the selected mailbox as other stories expect it.
func (c *client) removeLast() {
	c.t.Helper()
	c.ok(`STORE * +FLAGS.SILENT (\Deleted)`)
	c.ok("EXPUNGE")
}

// Who asks for referrals goes to the backends himself, and finds there what he was sent for.
func TestReferrals(t *testing.T) {
	t.Run("122 who has not asked", func(t *testing.T) {
		c := dial(t, world.Refers[0], "alice")
		caps := c.ok("CAPABILITY")
		has(t, caps, "* CAPABILITY ... MAILBOX-REFERRALS...")
		hasNot(t, caps, "...LOGIN-REFERRALS...")
		c.ok(`LIST "" "*"`)
		c.ok("SELECT INBOX")
		c.ok(`SELECT "Shared Folders/shared"`)
	})
	t.Run("123 another listener", func(t *testing.T) {
		c := at(t, "alice")
		hasNot(t, c.ok("CAPABILITY"), "...REFERRALS...")
		has(t, c.ok(`RLIST "" "*"`), `* LIST ... INBOX`)
		c.ok(`RLSUB "" "*"`)
		c.ok("SELECT INBOX")
	})
	t.Run("121 who has asked", func(t *testing.T) {
		c := dial(t, world.Refers[0], "alice")
		c.ok("CREATE %s", imapline.Quote("Entw&APw-rfe/a &- co?"))
		has(t, c.ok(`RLIST "" "*"`), `* LIST ... "Shared Folders/shared"`)
		for _, name := range []string{"INBOX", "Entw&APw-rfe/a &- co?", "Shared Folders/shared", "Other Users/bob/proj"} {
			addr, there := c.refused("SELECT %s", imapline.Quote(name))
			if there != name {
				t.Errorf("sent to %q for %q", there, name)
			}
			d := dial(t, addr, "alice")
			d.append(there, message("by-referral"))
			d.ok("SELECT %s", imapline.Quote(there))
			if a, _ := c.refused("EXAMINE %s", imapline.Quote(name)); a != addr {
				t.Errorf("%s: EXAMINE goes to %s, SELECT to %s", name, a, addr)
			}
			same(t, c, d, "STATUS %s (MESSAGES UIDVALIDITY)", imapline.Quote(name)) // is passed on
			if !strings.HasPrefix(name, "Shared") {
				d.removeLast()
			}
		}
	})
	t.Run("a message", func(t *testing.T) {
		c := dial(t, world.Refers[0], "alice")
		c.ok(`RLSUB "" "*"`)
		tag, err := c.Send(`APPEND "Shared Folders/shared" {%d}`, len(message("x")))
		if err != nil {
			t.Fatal(err)
		}
		r, err := c.Answer(tag) // in place of the "+"
		if err != nil {
			t.Fatal(err)
		}
		addr, there := c.follow("APPEND", r)
		c.refused("APPEND \"Shared Folders/shared\" {%d+}\r\n%s", len(message("x")), message("x"))
		c.ok("NOOP")
		dial(t, addr, "alice").append(there, message("x"))
	})
	t.Run("what is done here all the same", func(t *testing.T) {
		c := dial(t, world.Refers[0], "alice")
		c.append("INBOX", message("to-copy"))
		c.ok("SELECT INBOX")
		c.ok(`RLIST "" "*"`)
		has(t, c.ok("FETCH 1 (UID)"), "* 1 FETCH ...") // what is selected stays so
		c.ok(`COPY 1 "Shared Folders/shared"`)
		c.removeLast()
		c.ok("CREATE Refer")
		c.ok("SETACL Refer bob lr")
		has(t, c.ok("GETACL Refer"), "...bob lr...")
		c.ok("SUBSCRIBE Refer")
		has(t, c.ok(`LSUB "" Refer`), "* LSUB ... Refer")
		c.ok("RENAME Refer Referred")
		c.ok("UNSUBSCRIBE Refer")
		c.refused("DELETE Referred")
		at(t, "alice").ok("DELETE Referred") // be1 tells nobody of what is deleted there
	})
	t.Run("STATUS where it is set", func(t *testing.T) {
		c := dial(t, world.Refers[1], "alice")
		c.ok("STATUS INBOX (MESSAGES)")
		c.ok(`RLIST "" ""`)
		addr, there := c.refused("STATUS INBOX (MESSAGES)")
		dial(t, addr, "alice").ok("STATUS %s (MESSAGES)", there)
	})
	t.Run("administrators", func(t *testing.T) {
		c := dial(t, world.Refers[0], "cyrus")
		c.ok(`RLIST "" ""`)
		c.ok("CREATE unreferred be2.rig.test") // the frontend must remove Cyrus's default rights
		hasNot(t, c.ok("GETACL unreferred"), "...anyone...")
		be2 := direct(t, world.Be2, "cyrus")
		be2.ok("SETACL unreferred cyrus x")
		be2.ok("DELETE unreferred")

		addr, there := c.refused("CREATE shared/referred")
		d := dial(t, addr, "cyrus")
		d.ok("CREATE %s", there)
		has(t, c.ok("GETACL shared/referred"), "* ACL ...") // at once
		addr, there = c.refused("SETACL shared/referred alice lr")
		dial(t, addr, "cyrus").ok("SETACL %s alice lr", there)
		has(t, c.ok("GETACL shared/referred"), "...alice lr...")
		addr, there = c.refused("DELETEACL shared/referred alice")
		dial(t, addr, "cyrus").ok("DELETEACL %s alice", there)
		_, there = c.refused("DELETE shared/referred")
		d.ok("SETACL %s cyrus c", there)
		d.ok("DELETE %s", there)
		hasNot(t, c.ok(`LIST "" shared/referred`), "* LIST ...")
	})
}
