package simcyrus

import (
	"errors"
	"strings"

	"murder/internal/mbox"
)

// delivery is the key of the duplicate database.
type delivery struct{ directory, messageID, date string }

// serveLMTP follows lmtpengine.c, lmtpmode. Only LHLO and RSET begin a new session ID.
func serveLMTP(p *process, s *stream) {
	s.send("220 " + string(p.cfg.Name) + " Cyrus LMTP 3.6.1 server ready")
	var session string
	var recipients []mbox.Name
	for {
		line, err := s.readPlainLine()
		if err != nil {
			return
		}

		switch verb, args, _ := strings.Cut(line, " "); strings.ToUpper(verb) {
		case "LHLO":
			session = "cyrus-" + p.unique()
			s.send("250-" + string(p.cfg.Name) + "\r\n250-8BITMIME\r\n250-ENHANCEDSTATUSCODES\r\n250-PIPELINING\r\n250-SIZE\r\n" +
				"250-AUTH PLAIN\r\n250-IGNOREQUOTA\r\n250 Ok SESSIONID=<" + session + ">")
		case "AUTH":
			if _, ok := p.authenticate(strings.TrimPrefix(args, "PLAIN ")); ok {
				s.send("235 Authenticated!")
			} else {
				s.send("501 5.5.4 authentication failure")
			}
		case "RSET":
			session, recipients = "cyrus-"+p.unique(), nil
			s.send("250 2.0.0 Ok SESSIONID=<" + session + ">")
		case "MAIL", "NOOP":
			s.send("250 2.1.0 ok")
		case "RCPT":
			inbox, err := p.verifyRecipient(args)
			if err == nil {
				recipients = append(recipients, inbox)
			}
			s.send(lmtpReply(err, session))
		case "DATA":
			p.receiveMessage(s, recipients, session)
			recipients = nil
		case "QUIT":
			s.send("221 2.0.0 bye")
			s.flush()
			return
		default:
			s.send("500 5.5.2 " + p.notModelled(line).Error())
		}
	}
}

// lmtpReply follows lmtpengine.c, send_lmtp_error.
func lmtpReply(err error, session string) string {
	switch {
	case err == nil:
		return "250 2.1.5 Ok SESSIONID=<" + session + ">"
	case errors.Is(err, errNonexistent):
		return "550-Mailbox unknown.  Either there is no mailbox associated with this\r\n" +
			"550-name or you do not have authorization to see it.\r\n550 5.1.1 User unknown"
	case errors.Is(err, errMoved):
		return "451 4.2.1 Mailbox Moved"
	}
	return "451 4.3.0 " + err.Error()
}

// verifyRecipient follows lmtpd.c, verify_user, and lmtpengine.c, process_recipient, with an empty postuser.
func (p *process) verifyRecipient(args string) (mbox.Name, error) {
	_, address, _ := strings.Cut(args, "<")
	address, _, _ = strings.Cut(address, ">")
	if !p.cfg.Namespace.Virtual {
		address, _, _ = strings.Cut(address, "@")
	}
	address, shared := strings.CutPrefix(address, "+")
	user, err := p.cfg.Namespace.Canonical(address)
	if err != nil {
		return "", errNonexistent
	}

	inbox := p.cfg.Namespace.Inbox(user)
	if shared {
		inbox = mbox.Name(strings.Replace(string(inbox), "user.", "", 1))
	}
	e, _, err := p.open(inbox, false)
	if err == nil && shared && !e.acl.RightsOf("postman", nil).Has(mbox.Post) {
		return "", errNonexistent
	}
	return inbox, err
}

// receiveMessage follows lmtpengine.c, savemsg.
func (p *process) receiveMessage(s *stream, recipients []mbox.Name, session string) {
	if len(recipients) == 0 {
		s.send("503 5.5.1 No recipients")
		return
	}
	p.awaitUnlocked(storageKey)
	if p.spool != SpoolWorking {
		s.send("451 4.3.0 cannot create temporary file: No space left on device")
		return
	}

	s.send("354 go ahead")
	var text strings.Builder
	text.WriteString("Return-Path: <sender@example.com>\r\nX-Cyrus-Session-Id: " + session + "\r\n")
	for {
		line, err := s.readPlainLine()
		if err != nil {
			p.exit()
		}
		if line == "." {
			break
		}
		text.WriteString(strings.TrimPrefix(line, ".") + "\r\n")
	}

	for _, inbox := range recipients {
		s.send(lmtpReply(p.deliver(inbox, text.String()), session))
	}
}

// deliver follows lmtpd.c, deliver_mailbox, which accepts a duplicate without storing or logging it.
func (p *process) deliver(inbox mbox.Name, text string) error {
	e, m, err := p.open(inbox, true)
	if err != nil {
		return err
	}

	key := delivery{e.id, headerField(text, "Message-ID"), headerField(text, "Date")}
	switch {
	case p.disk.delivered[key]:
		return nil
	case !p.canStore(m):
		return errIO
	}
	m.add(newRecord(text, nil), text)
	p.disk.delivered[key] = key.messageID != ""
	p.commit(inbox, m)
	return nil
}

// headerField returns a line of the header with its end, or "".
func headerField(message, name string) string {
	header, _, _ := strings.Cut(message, "\r\n\r\n")
	for line := range strings.SplitSeq(header, "\r\n") {
		if field, _, _ := strings.Cut(line, ":"); strings.EqualFold(field, name) {
			return line + "\r\n"
		}
	}
	return ""
}
