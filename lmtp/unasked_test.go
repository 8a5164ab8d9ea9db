package lmtp

import (
	"io"
	"net"
	"strings"
	"testing"

	"murder/test/kit/safety"
)

// A backend says something that nobody has asked for, at each point of the dialogue. Nobody hears that he has a message
// which is not stored, no message bounces, and as soon as one connection is in order everybody gets his.
func TestBackendSpeaksUnasked(t *testing.T) {
	for _, word := range []string{"250 2.1.5 Ok", "550 5.1.1 User unknown", "552 5.2.3 Too big", "354 go ahead", "451 4.3.0 later"} {
		for _, at := range []string{"LHLO", "AUTH", "RSET", "MAIL", "RCPT", "DATA", "."} {
			for _, how := range []string{"once", "always", "once, asked at RCPT", "always, asked at RCPT"} {
				name, always := strings.Join([]string{"at", at, word[:3], how}, " "), strings.HasPrefix(how, "always")
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					h, be1, _ := two(t, func(c *hostConfig) { c.CheckAtBackend = strings.Contains(how, "asked") })
					be1.on(func(s *stubSession, verb, line string) (string, bool) {
						switch {
						case verb != at || !always && s.number > 1:
						case verb == ".":
							return strings.Repeat("250 2.1.5 ok\n", strings.Count(strings.Join(be1.delivered()[len(be1.delivered())-1].rcpts, ""), "TO")) + word, true
						case verb == "DATA":
							return "354 go ahead\n" + word, true // and it stores nothing
						case verb != "RCPT" || strings.Contains(line, "u1"):
							io.WriteString(s.conn, word+"\r\n")
						}
						return "", false
					})
					m := h.session(t)
					for i := range 4 {
						before := len(be1.delivered())
						for j, rep := range m.attempt(testMessage, "alice", "u1", "alice") {
							switch {
							case rep[0] == '2' && len(be1.delivered()) == before:
								t.Errorf(safety.Violation+"message %d, recipient %d: %q, but it is not stored", i, j, rep)
							case rep[0] == '5':
								t.Errorf(safety.Violation+"message %d, recipient %d: %q", i, j, rep)
							case rep[0] == '4' && i > 0 && !always:
								t.Errorf("message %d, recipient %d: %q, but the connection is in order", i, j, rep)
							}
						}
					}
					be1.on(nil)
					outcome(t, m.deliver(testMessage, "alice", "u1"), "250", "250")
				})
			}
		}
	}
}

// attempt sends a message to those who are accepted, and returns the final word on each recipient.
func (m *mta) attempt(message string, rcpts ...string) []string {
	m.t.Helper()
	m.say("MAIL FROM:<s@example.org>", "250")
	words, accepted := make([]string, len(rcpts)), []int(nil)
	for i, rcpt := range rcpts {
		m.send("RCPT TO:<" + rcpt + ">\r\n")
		if words[i] = m.reply(); words[i][0] == '2' {
			accepted = append(accepted, i)
		}
	}
	if len(accepted) == 0 {
		m.say("RSET", "250")
		return words
	}
	m.say("DATA", "354")
	m.send(message + ".\r\n")
	for _, i := range accepted {
		words[i] = m.reply()
	}
	return words
}

// A backend that judges a long message before its end does not get the end.
func TestBackendJudgesTooEarly(t *testing.T) {
	h, be1, _ := two(t, func(c *hostConfig) { c.Limits.Line = 80 })
	be1.on(func(s *stubSession, verb, _ string) (string, bool) {
		if verb == "BODY" && s.number == 1 {
			s.in.ReadString('\n')
			io.WriteString(s.conn, "250 2.1.5 Ok\r\n") // while the rest waits for room
		}
		return "", false
	})
	long := "Subject: long\r\n\r\n" + strings.Repeat(strings.Repeat("x", 70)+"\r\n", 16<<20/72)
	outcome(t, h.session(t).deliver(long, "alice"), "250 2.1.5 Ok SESSIONID=<be1>")
	if mails := be1.delivered(); len(mails) != 1 || !strings.HasSuffix(mails[0].data, long) {
		t.Errorf("%sbe1 has %d messages", safety.If(!t.Failed()), len(mails))
	}
}

// A message may have left us, all of it, while the backend has not read it: what it says then is no outcome.
func TestBackendJudgesWhatItHasNotRead(t *testing.T) {
	h, be1, _ := two(t, func(c *hostConfig) { c.Limits.Line = 80 })
	be1.on(func(s *stubSession, verb, _ string) (string, bool) {
		if verb != "BODY" {
			return "", false
		}
		s.conn.(*net.TCPConn).SetReadBuffer(4096)
		s.in.ReadString('\n')
		io.WriteString(s.conn, "250 2.1.5 Ok\r\n")
		io.ReadFull(s.in, make([]byte, 1000))
		return hangUp, true
	})
	m := h.session(t)
	for _, size := range []int{1 << 18, 1 << 20, 1 << 21} {
		outcome(t, m.deliver("Subject: long\r\n\r\n"+strings.Repeat(strings.Repeat("x", 70)+"\r\n", size/72), "alice"), "451 4.")
	}
}

// What a client says of a message's size does not decide about it, whichever message of a connection it is.
func TestOverstatedSize(t *testing.T) {
	h, be1, _ := two(t, nil)
	lhlo := append([]string(nil), stubLHLO...)
	lhlo[4] = "SIZE 20000"
	be1.offer(lhlo...)
	be1.on(func(_ *stubSession, verb, line string) (string, bool) {
		_, size, _ := strings.Cut(line, "SIZE=")
		size, _, _ = strings.Cut(size, " ")
		n, _ := parseSize(size)
		return "552 5.2.3 Message size exceeds fixed maximum message size", verb == "MAIL" && n > 20000
	})
	m := h.session(t)
	small, big := testMessage, testMessage+strings.Repeat("0123456789\r\n", 2000)
	for i, c := range []struct{ claim, message, want string }{
		{"", small, "250"}, {" SIZE=50000", small, "250"}, {" SIZE=50000", small, "250"}, {" SIZE=100", big, "552 5.3.4"}, {" SIZE=21000", small, "250"},
		{" SIZE=50000", big, "552 5.3.4"}, {" SIZE=9999999999", small, "250"},
	} {
		m.say("MAIL FROM:<s@x>"+c.claim, "250")
		m.say("RCPT TO:<alice>", "250")
		m.say("DATA", "354")
		m.send(c.message + ".\r\n")
		if got := m.reply(); !strings.HasPrefix(got, c.want) {
			t.Errorf("message %d,%s: %q, want %s", i, c.claim, got, c.want)
		}
	}
}
