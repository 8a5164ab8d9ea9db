package bench

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"murder/test/cyrus"
)

var protocolPaths = []path{
	{name: "POP3", title: "POP3 downloads 20 and 200 messages", sides: pop3Sides, run: pop3Download},
	{name: "ManageSieve", title: "ManageSieve reads, changes and activates a script", writes: true, sides: sieveSides, run: sieveEdit},
	{name: "LMTP-one", title: "LMTP delivers a message", writes: true, sides: lmtpSides, run: deliverOne},
	{name: "LMTP-list", title: "LMTP delivers one to 90 and 900 users", writes: true, rounds: 3, sides: lmtpSides, run: deliverList},
	{name: "socketmap-known", title: "Socketmap finds an address", sides: socketmapSide, run: lookUpKnown},
	{name: "socketmap-unknown", title: "Socketmap refuses an unknown address", sides: socketmapSide, run: lookUpUnknown},
	{name: "socketmap-repeated", title: "Socketmap refuses it again", sides: socketmapSide, run: lookUpAgain},
	{name: "SMTP-AUTH", title: "SMTP AUTH checks a password, on a new connection", sides: authSides, run: checkPassword},
	{name: "CalDAV-read", title: "CalDAV lists 50 and 500 events, and gets 20", sides: calendarSides, run: readCalendar},
	{name: "CalDAV-write", title: "CalDAV changes an event", writes: true, sides: calendarSides, run: changeEvent},
	{name: "JMAP-read", title: "JMAP gets all folders and the latest 50 messages", sides: httpSides, run: readJMAP},
	{name: "JMAP-write", title: "JMAP marks a message as read", writes: true, sides: httpSides, run: writeJMAP},
}

func pop3Sides(s *pathSite) []side { return s.sidesOf(pop3Service, s.frontend(995)) }

func pop3Download(s *pathSite, at side, _ int) time.Duration {
	return timed(func() {
		c := s.dialTLS(at, "+OK")
		defer c.Close()
		for _, command := range []string{"USER " + s.collector, "PASS " + password, "STAT"} {
			c.send(command)
			c.expect("+OK")
		}

		c.send("UIDL")
		if got := c.multiline(); got != s.sized(20) {
			s.Fatalf("%s: UIDL lists %d messages", at.name, got)
		}
		for i := range s.sized(20) {
			c.send(fmt.Sprint("RETR ", i+1))
			c.multiline()
		}
		c.send("QUIT")
		c.expect("+OK")
	})
}

func sieveSides(s *pathSite) []side { return s.sidesOf(sieveService, s.cluster.Addr("f1", "sieve")) }

func sieveEdit(s *pathSite, at side, _ int) time.Duration {
	script := "require \"fileinto\";\r\n"
	for range 20 {
		script += fmt.Sprintf("if header :contains \"subject\" %q { fileinto %q; }\r\n", s.word(), s.pick(s.folders))
	}

	return timed(func() {
		c := s.dial(at)
		defer c.Close()
		c.sieve()
		c.send("STARTTLS")
		c.sieve()
		c.startTLS()
		c.sieve()
		for _, command := range []string{
			fmt.Sprintf(`AUTHENTICATE "PLAIN" %q`, plainResponse("", s.reader)), "LISTSCRIPTS",
			fmt.Sprintf("PUTSCRIPT \"rules\" {%d+}\r\n%s", len(script), script), `SETACTIVE "rules"`, `GETSCRIPT "rules"`, "LOGOUT",
		} {
			c.send(command)
			c.sieve()
		}
	})
}

func lmtpSides(s *pathSite) []side {
	sides := s.sidesOf(lmtpService, s.cluster.Addr("f1", "lmtp"))
	sides[1].addr = s.backend.Addr(cyrus.LMTPPort) // the service that offers STARTTLS
	return sides
}

// openLMTP returns a session that is ready for mail.
func (s *pathSite) openLMTP(at side) *pathClient {
	c := s.dial(at)
	c.reply("220")
	c.send("LHLO mta.rig.test")
	c.reply("250")
	c.send("STARTTLS")
	c.reply("220")
	c.startTLS()
	c.send("LHLO mta.rig.test")
	c.reply("250")
	if at.name == cyrusSide {
		c.send("AUTH PLAIN " + plainResponse("", "murder"))
		c.reply("235")
	}
	return c
}

// deliver pipelines the envelope, as Postfix does.
func (c *pathClient) deliver(message string, recipients ...string) {
	envelope := []string{"MAIL FROM:<sender@example.org>"}
	for _, user := range recipients {
		envelope = append(envelope, "RCPT TO:<"+user+">")
	}
	c.send(append(envelope, "DATA")...)
	for range envelope {
		c.reply("250")
	}
	c.reply("354")

	c.send(message + ".")
	for range recipients {
		c.reply("250")
	}
}

// newLetter returns a message of a fixed size, which no backend takes for a duplicate.
func (s *pathSite) newLetter() string {
	s.serial++
	return fmt.Sprintf("Message-ID: <%d@example.org>\r\n%s", s.serial, messageOf(4000))
}

// The MTA has kept its connection from an earlier message.
func deliverOne(s *pathSite, at side, _ int) time.Duration {
	c := s.openLMTP(at)
	defer c.Close()
	c.deliver(s.newLetter(), s.pick(s.pairUsers()))
	s.awaitReplica()

	letter, user := s.newLetter(), s.pick(s.pairUsers())
	return timed(func() { c.deliver(letter, user) })
}

// Each transaction has up to 50 recipients, which is Postfix's default.
func deliverList(s *pathSite, at side, _ int) time.Duration {
	c := s.openLMTP(at)
	defer c.Close()

	letter, users := s.newLetter(), s.pairUsers()
	return timed(func() {
		for ; len(users) > 0; users = users[min(50, len(users)):] {
			c.deliver(letter, users[:min(50, len(users))]...)
		}
	})
}

func socketmapSide(s *pathSite) []side {
	return []side{{murderSide, s.cluster.Addr("f1", "socketmap")}}
}

// lookUp returns the time of the last lookup on a connection, which Postfix keeps open.
func (s *pathSite) lookUp(at side, want string, addresses ...string) (took time.Duration) {
	c := s.dial(at)
	defer c.Close()
	for _, address := range addresses {
		var response string
		took = timed(func() {
			_, err := fmt.Fprintf(c, "%d:mailbox %s,", len("mailbox "+address), address)
			c.check(err)
			response, err = c.r.ReadString(',')
			c.check(err)
		})
		if !strings.Contains(response, ":"+want) {
			s.Fatalf("the lookup of %s: got %q, want %s", address, response, want)
		}
	}
	return took
}

func lookUpKnown(s *pathSite, at side, _ int) time.Duration {
	return s.lookUp(at, "OK", s.pick(s.users), s.pick(s.users))
}

func lookUpUnknown(s *pathSite, at side, _ int) time.Duration {
	return s.lookUp(at, "NOTFOUND", s.newNames(2)...)
}

func lookUpAgain(s *pathSite, at side, _ int) time.Duration {
	name := s.newNames(1)[0]
	return s.lookUp(at, "NOTFOUND", name, name)
}

// authSides gives Dovecot the same users and password scheme as the frontend.
func authSides(s *pathSite) []side {
	var lines strings.Builder
	for _, user := range s.users {
		fmt.Fprintf(&lines, "%s:{PLAIN}%s\n", user, password)
	}
	file := filepath.Join(s.dir, "users")
	s.check(os.WriteFile(file, []byte(lines.String()), 0o644))

	sides := []side{{murderSide, filepath.Join(s.dir, murderSide)}}
	socket := filepath.Join(s.dir, "dovecot")
	for _, t := range s.startPeers("VERSION", peer{"Dovecot", "dovecot", func(dir, addr, _, _ string) ([]string, error) {
		return startDovecotAuth(dir, addr, file, socket)
	}}) {
		sides = append(sides, side{t.name, socket})
	}
	return sides
}

func checkPassword(s *pathSite, at side, round int) time.Duration {
	return timed(func() {
		c, err := dialAuth(at.addr)
		s.check(err)
		defer c.Close()
		s.check(c.login(round, s.users[round%len(s.users)], password))
	})
}

func httpSides(s *pathSite) []side {
	s.once("HTTP client", func() {
		s.http = &http.Transport{TLSClientConfig: s.tls, DisableCompression: true, TLSNextProto: map[string]func(string, *tls.Conn) http.RoundTripper{}}
		s.undo = append(s.undo, s.http.CloseIdleConnections)
	})
	return s.sidesOf(httpService, s.frontend(443))
}

// request sends one of the reader's requests on a kept connection, and returns the body of a successful response.
func (s *pathSite) request(at side, method, path, contentType, body string) string {
	req, err := http.NewRequestWithContext(s.Context(), method, "https://"+at.addr+path, strings.NewReader(body))
	s.check(err)
	req.SetBasicAuth(s.reader, password)
	req.Header.Set("Content-Type", contentType)
	req.Header.Set("Depth", "1")

	res, err := s.http.RoundTrip(req)
	s.check(err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	s.check(err)
	if res.StatusCode >= 300 {
		s.Fatalf("%s: %s %s: %s: %s", at.name, method, path, res.Status, text)
	}
	return string(text)
}

func (s *pathSite) wantCount(at side, text, part string, count int) {
	s.Helper()
	if got := strings.Count(text, part); got != count {
		s.Fatalf("%s: %q occurs %d times, want %d: %.1000s", at.name, part, got, count, text)
	}
}

const davEvent = "BEGIN:VCALENDAR\r\nVERSION:2.0\r\nPRODID:-//murder//bench//EN\r\nBEGIN:VEVENT\r\nUID:event%d\r\n" +
	"DTSTAMP:20240101T090000Z\r\nDTSTART:20400101T100000Z\r\nDURATION:PT1H\r\nSUMMARY:bench\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n"

func (s *pathSite) events() int { return max(20, s.sized(50)) }

func (s *pathSite) calendar() string { return "/dav/calendars/user/" + s.reader + "/Default/" }

func (s *pathSite) putEvent(at side, n int) {
	event := strings.Replace(fmt.Sprintf(davEvent, n), "SUMMARY:bench", "SUMMARY:"+s.newNames(1)[0], 1)
	s.request(at, "PUT", fmt.Sprint(s.calendar(), n, ".ics"), "text/calendar", event)
}

func calendarSides(s *pathSite) []side {
	sides := httpSides(s)
	s.once("calendar", func() {
		for n := range s.events() {
			s.putEvent(sides[1], n)
		}
		s.awaitReplica()
	})
	return sides
}

// A client without a sync token compares ETags, and then gets what has changed (RFC 4791, section 8.2.1).
func readCalendar(s *pathSite, at side, _ int) time.Duration {
	multiget := `<C:calendar-multiget xmlns="DAV:" xmlns:C="urn:ietf:params:xml:ns:caldav"><prop><getetag/><C:calendar-data/></prop>`
	for n := range 20 {
		multiget += fmt.Sprint("<href>", s.calendar(), n, ".ics</href>")
	}

	return timed(func() {
		list := s.request(at, "PROPFIND", s.calendar(), "application/xml", `<propfind xmlns="DAV:"><prop><getetag/></prop></propfind>`)
		s.wantCount(at, list, ".ics</", s.events())
		s.wantCount(at, s.request(at, "REPORT", s.calendar(), "application/xml", multiget+"</C:calendar-multiget>"), "BEGIN:VEVENT", 20)
	})
}

func changeEvent(s *pathSite, at side, round int) time.Duration {
	return timed(func() { s.putEvent(at, round%20) })
}

func (s *pathSite) jmap(at side, calls string) string {
	return s.request(at, "POST", "/jmap/", "application/json", `{"using": ["urn:ietf:params:jmap:core", "urn:ietf:params:jmap:mail"], "methodCalls": [`+calls+`]}`)
}

const latestEmails = `["Email/query", {"sort": [{"property": "receivedAt", "isAscending": false}], "limit": %d}, "q"],
	["Email/get", {"#ids": {"resultOf": "q", "name": "Email/query", "path": "/ids"}, "properties": ["from", "subject", "keywords", "receivedAt"]}, "g"]`

func readJMAP(s *pathSite, at side, _ int) time.Duration {
	return timed(func() {
		response := s.jmap(at, `["Mailbox/get", {}, "m"], `+fmt.Sprintf(latestEmails, 50))
		s.wantCount(at, response, `"totalEmails"`, len(s.folders))
		s.wantCount(at, response, `"subject"`, 50)
	})
}

var emailID = regexp.MustCompile(`"M[0-9a-f]{24}"`)

func writeJMAP(s *pathSite, at side, _ int) time.Duration {
	direct := side{cyrusSide, httpService.backend()}
	s.once("email", func() { s.email = emailID.FindString(s.jmap(direct, fmt.Sprintf(latestEmails, 1))) })
	setSeen := func(at side, value string) {
		response := s.jmap(at, fmt.Sprintf(`["Email/set", {"update": {%s: {"keywords/$seen": %s}}}, "s"]`, s.email, value))
		s.wantCount(at, response, `"updated":{`+s.email, 1)
	}

	setSeen(direct, "null")
	s.awaitReplica()
	return timed(func() { setSeen(at, "true") })
}
