//go:build cyrus

package delivery

import (
	"fmt"
	"net/smtp"
	"strings"
	"testing"
	"time"

	"murder/test/kit/imapline"
)

// With no option but smtp_host added, a backend pushes new mail, and what Sieve sends arrives through Postfix.
func TestStandardBackend(t *testing.T) {
	t.Parallel()
	w := newWorld(t, options{})
	host, port := hostPort(t, w.cluster.Addr("f1", "lmtp"))
	p := w.startPostfix(t, "[127.0.0.1]:24", "["+host+"]:"+port, "inet:127.0.0.1:7404", "unix:"+w.socket("map"))
	send := func(t *testing.T, from, to, id string) {
		t.Helper()
		from, to = from+"@example.org", to+"@example.org"
		message := strings.NewReplacer("From: a@example.org", "From: "+from, "To: b@example.org", "To: "+to).Replace(letter(id, "Hello.\r\n"))
		if err := smtp.SendMail(p.smtp, nil, from, []string{to}, []byte(message)); err != nil {
			t.Fatal(err)
		}
	}

	t.Run("push", func(t *testing.T) {
		c, err := imapline.Login(w.cluster.Addr("f2", "imap"), "dave", password)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		await := func(prefix string) {
			t.Helper()
			for line := ""; !strings.HasPrefix(line, prefix); {
				if line, err = c.Line(20 * time.Second); err != nil { // polling takes a minute
					t.Fatalf("waiting for %q: %v", prefix, err)
				}
			}
		}
		if err := c.Raw("a SELECT INBOX\r\nb IDLE\r\n"); err != nil {
			t.Fatal(err)
		}
		await("+")

		for i := 1; i <= 3; i++ {
			began := time.Now()
			send(t, "bob", "dave", fmt.Sprint("push", i))
			await(fmt.Sprintf("* %d EXISTS", i))
			t.Logf("from SMTP to the client: %v", time.Since(began))
		}
	})

	for _, c := range []struct{ name, script, reader, want string }{
		{"redirect", `redirect "carol@example.org";`, "carol", "Subject: redirect"},
		{"vacation", `require "vacation"; vacation :addresses "alice@example.org" "Away until Monday.";`, "bob", "Away until Monday."},
		{"reject", `require "reject"; reject "Unwanted.";`, "bob", "Unwanted."},
		// A reason that does not fit into an LMTP reply makes Cyrus send the report itself (lmtp_sieve.c, sieve_reject).
		{"reject-by-mail", `require "reject"; reject "Unerwünscht.";`, "bob", "Unerwünscht."},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := dialSieve(t, w.cluster.Addr("f1", "sieve"))
			s.say(s.login("", "alice"), "OK")
			s.say(fmt.Sprintf("PUTSCRIPT %q {%d+}\r\n%s\r\n", c.name, len(c.script), c.script), "OK")
			s.say(fmt.Sprintf("SETACTIVE %q\r\n", c.name), "OK")

			send(t, "bob", "alice", c.name)
			eventually(t, func() error {
				if inbox := messages(t, w.be2, c.reader, "INBOX"); count(inbox, c.want) != 1 {
					return fmt.Errorf("want one message with %q for %s: %q", c.want, c.reader, inbox)
				}
				return nil
			})
		})
	}
}
