package safety

import (
	"regexp"
	"strings"
)

// If returns Violation or "". It is for an assertion that can also fail for a harmless reason, such as a timeout.
func If(violated bool) string {
	if violated {
		return Violation
	}
	return ""
}

// IfReply returns Violation if an SMTP or LMTP reply bounces what it should accept or defer, or accepts what it should reject.
func IfReply(got, want string) string {
	if strings.HasPrefix(want, "5") {
		return If(strings.HasPrefix(got, "2"))
	}
	return If(strings.HasPrefix(got, "5"))
}

var noMailbox = regexp.MustCompile(`\[NONEXISTENT\]|Mailbox does not exist`)

// MailboxGone reports whether err is an IMAP server's response that a mailbox does not exist.
func MailboxGone(err error) bool { return err != nil && noMailbox.MatchString(err.Error()) }
