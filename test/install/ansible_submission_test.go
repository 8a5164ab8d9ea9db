//go:build cyrus

package install

// submitUntilLocked sends a message, locks its sender, and tries another in the same session.
const submitUntilLocked = `
import smtplib, subprocess, sys
smtp = smtplib.SMTP("localhost", 587, timeout=30)
smtp.ehlo()
assert not smtp.has_extn("auth"), "AUTH is offered without TLS"
smtp.starttls()
smtp.login("jane", sys.argv[1])
send = lambda: smtp.sendmail("jane@example.org", "jane@example.org", "Subject: sent\r\n\r\nThrough port 587.\r\n")
send()
subprocess.run(["murderctl", "user", "lock", "jane", "--reason", "phished"], check=True)
try:
    send()
except smtplib.SMTPRecipientsRefused as refusal:
    print(refusal)
`

// checkSubmission uses Postfix's chroot and murderd's systemd unit as the packages ship them.
func (s *ansibleSite) checkSubmission(node *machine) {
	node.contains(node.run("python3 - '"+password+"'", submitUntilLocked), "521", "This account may not send mail")
	node.run("murderctl user unlock jane")
	node.until("Through port 587.", curl("jane", "'INBOX;MAILINDEX=2'"))
	node.fails(`runuser -u nobody -- python3 -c 'import socket; socket.socket(socket.AF_UNIX).connect("/var/spool/postfix/murder/auth")'`,
		"Permission denied")
}
