package site

import (
	"crypto/tls"
	"net/smtp"
	"strings"
)

// submitUntilLocked sends mail on port 587, and locks the sender during that session.
func (s *site) submitUntilLocked() {
	c, err := smtp.Dial(s.address("mta", "587"))
	s.check("", err)
	defer c.Close()
	if offered, _ := c.Extension("AUTH"); offered {
		s.t.Error("AUTH is offered without TLS")
	}
	s.check("", c.StartTLS(&tls.Config{InsecureSkipVerify: true}))
	s.check("", c.Auth(smtp.PlainAuth("", "ben@example.org", s.passwords["ben"], "127.0.0.1")))

	s.check("", sendOn(c, "submitted", "Hello.\r\n", "jane"))
	s.awaitMail("f1", "jane", "submitted", "Hello.\r\n")

	s.must("ctl", "user", "lock", "ben", "--reason", "phished")
	if err := sendOn(c, "spam", "", "jane"); err == nil || !strings.Contains(err.Error(), "may not send mail") {
		s.t.Errorf("a message after the lock: %v", err)
	}
	s.must("ctl", "user", "unlock", "ben")
}
