//go:build cyrus

package operations

import (
	"bufio"
	"fmt"
	"time"

	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

// staysProtected runs a step with the mode prefer, in which a late barrier ends the protection.
func (s laneSite) staysProtected(step func()) {
	s.setMode("prefer")
	step()
	if p := s.pairOf(&server{Name: s.backend.Name, Server: s.backend.Server}); !p.Protected {
		s.t.Errorf("the pair is not protected: %+v", p)
	}
	s.setMode("require")
}

func (s laneSite) deliverInTime(user string) {
	began := time.Now()
	id, accepted := s.send(user)
	took, copies := time.Since(began), len(s.onReplica(id))
	s.t.Logf("a delivery took %v", took)
	if !accepted || copies != 1 || took > 9*time.Second {
		s.t.Errorf("accepted: %v, with %d copies on the replica", accepted, copies)
	}
}

// begin returns once the response to a command has begun.
func begin(c *imapline.Conn, command string) (tag string) {
	tag, err := c.Send("%s", command)
	must(err)
	_, err = c.Line(laneLimit)
	must(err)
	return tag
}

// Cyrus writes 20 MB of updates while it holds the user's lock.
func (s laneSite) closesSessionsAmongUpdates() {
	const user = 14
	writer, reader, downloader := s.user(user), s.user(user), s.user(user)
	must(mailuser.Fill(writer, "INBOX", "updates", updatedMessages, 200))
	for _, c := range []*imapline.Conn{writer, reader, downloader} {
		runAll(c, "SELECT INBOX")
	}

	runAll(writer, storeLongKeywords())
	download := begin(downloader, "FETCH 1:* (FLAGS BODY.PEEK[])")

	s.staysProtected(func() {
		tag := begin(reader, "NOOP")
		s.deliverInTime(s.ours.user(user))
		if _, err := reader.Answer(tag); err == nil {
			s.t.Error("the session that did not read is still open")
		}
	})

	if r, err := downloader.Answer(download); err != nil || r.Status != "OK" {
		s.t.Errorf("the paused download: %s %s, %v", r.Status, r.Text, err)
	}
}

func (s laneSite) pop3(user string) *dialogue {
	conn, err := s.realPlatform.dial(s.frontend("pop3"))
	must(err)
	s.t.Cleanup(func() { conn.Close() })

	d := &dialogue{Conn: conn, lines: bufio.NewScanner(conn)}
	for _, command := range []string{"", "USER " + user, "PASS " + password, "DELE 1"} {
		d.ask(command, "+OK")
	}
	must(d.err)
	return d
}

// Before Cyrus 3.8, cyr_expire waits for the POP3 session while it holds the user's lock.
func (s laneSite) closesPOP3DuringExpiry() {
	user, other := s.ours.user(15), s.ours.user(13)
	for _, recipient := range []string{user, user, other} {
		s.deliverInTime(recipient)
	}
	c := s.user(15)
	runAll(c, "SELECT INBOX", `STORE 1 +FLAGS (\Deleted)`, "CLOSE")
	s.pop3(user)
	bystander := s.pop3(other)
	expunged := time.Now().Unix()
	s.await("the expunge is in the past", func() bool { return time.Now().Unix() > expunged })

	s.staysProtected(func() {
		expired := make(chan error, 1)
		go func() {
			_, err := s.backend.Exec("cyr_expire", "-E", "3", "-X", "0")
			expired <- err
		}()
		s.await("cyr_expire ends", func() bool { s.deliverInTime(user); return len(expired) > 0 })
		must(<-expired)
	})

	bystander.ask("NOOP", "+OK")
	must(bystander.err)
	r, err := c.OK("STATUS INBOX (MESSAGES UIDNEXT)")
	must(err)
	var messages, next int
	_, err = fmt.Sscanf(r.Lines[0], "* STATUS INBOX (MESSAGES %d UIDNEXT %d)", &messages, &next)
	must(err)
	if messages != next-2 {
		s.t.Errorf("the closed session has deleted a message: %s", r.Lines[0])
	}
}
