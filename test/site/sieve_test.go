package site

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"net/smtp"
	"net/textproto"
	"strings"
	"time"

	"murder/test/kit/imapline"
)

// pushMail has ben wait in IDLE for two messages. Cyrus could find the first when it starts to wait, even without idled.
func (s *site) pushMail() {
	mta := s.address("mta", "25")
	s.check("", s.imap(s.address("f2", "993"), "ben", func(c *imapline.Conn) error {
		await := func(text string) {
			for line := ""; !strings.Contains(line, text); {
				line = s.check(c.Line(25 * time.Second)) // polling takes a minute
			}
		}
		s.check("", c.Raw("a SELECT INBOX\r\nb IDLE\r\n"))
		await("+ ")

		for _, subject := range []string{"push1", "push2"} {
			began := time.Now()
			s.check("", send(mta, subject, "Hello.\r\n", "ben"))
			await(" EXISTS")
			s.t.Logf("from SMTP to the client: %v", time.Since(began))
		}
		return c.Raw("DONE\r\n")
	}))
}

// sieveSendsMail has jane write to ben, whose scripts each send something back to her.
func (s *site) sieveSendsMail() {
	mta, imaps := s.address("mta", "25"), s.address("f1", "993")
	for _, c := range []struct{ name, script, want string }{
		{"redirect", `redirect "jane@example.org";`, "sieve-redirect"},
		{"vacation", `require "vacation"; vacation "Away until Monday.";`, "Away until Monday."},
		{"reject", `require "reject"; reject "Unwanted.";`, "Unwanted."},
	} {
		s.activate("ben", c.script)
		message := fmt.Sprintf("From: jane@example.org\r\nTo: ben@example.org\r\nMessage-ID: <%s@example.org>\r\nSubject: sieve-%[1]s\r\n\r\nHello.\r\n", c.name)
		s.check("", smtp.SendMail(mta, nil, "jane@example.org", []string{"ben@example.org"}, []byte(message)))

		s.await(func() error {
			return s.imap(imaps, "jane", func(conn *imapline.Conn) error {
				if _, err := conn.OK("EXAMINE INBOX"); err != nil {
					return err
				}
				found, err := conn.OK("SEARCH TEXT %q", c.want)
				if err == nil && len(strings.Fields(strings.Join(found.Lines, " "))) != 3 {
					return fmt.Errorf("%s: want one message with %q: %q", c.name, c.want, found.Lines)
				}
				return err
			})
		})
	}
	s.activate("ben", "keep;")
}

// activate installs a user's Sieve script through a frontend.
func (s *site) activate(user, script string) {
	conn, err := net.DialTimeout("tcp", s.address("f1", "4190"), patience)
	s.check("", err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience))
	c := textproto.NewConn(conn)
	awaitOK := func() {
		for line := ""; !strings.HasPrefix(line, "OK"); {
			line = s.check(c.ReadLine())
			if strings.HasPrefix(line, "NO") {
				s.t.Fatalf("ManageSieve: %s", line)
			}
		}
	}
	run := func(command string) {
		s.check("", c.PrintfLine("%s", command))
		awaitOK()
	}

	awaitOK()
	run("STARTTLS")
	c = textproto.NewConn(tls.Client(conn, s.tls))
	awaitOK()
	run(fmt.Sprintf(`AUTHENTICATE "PLAIN" %q`, base64.StdEncoding.EncodeToString([]byte("\x00"+user+"\x00"+s.passwords[user]))))
	run(fmt.Sprintf("PUTSCRIPT \"test\" {%d+}\r\n%s", len(script), script))
	run(`SETACTIVE "test"`)
}
