package bench

import (
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
)

// The size of the small site.
const (
	siteUsers     = 100
	readerFolders = 50
	readerInbox   = 1000
)

const firstLoginRounds = 7

// pathUsers are the people of a site. All but a tenth of users are on the pair.
type pathUsers struct {
	users     []string // ordinary ones, with a few folders and messages
	reader    string   // has much mail, and runs the mail clients
	collector string   // has the POP3 inbox
	hoarder   string   // has 2,000 folders
	newcomers []string // each logs in only once at murder

	folders []string // the reader's, with INBOX
	serial  int      // makes names unique
}

var (
	syllables = strings.Fields("an ber chi do el fa gus ha in jo ka li mar no ol pe qui ro san ta ul vi wen xi yo zu")
	topics    = strings.Fields("Archive Projects Invoices Travel Family Lists Receipts Customers Reports Entw&APw-rfe R&-D Newsletters")
)

func (s *pathSite) pick(list []string) string { return list[s.rand.IntN(len(list))] }

func (s *pathSite) word() string {
	var word strings.Builder
	for range 1 + s.rand.IntN(4) {
		word.WriteString(s.pick(syllables))
	}
	return word.String()
}

// newNames returns user names that the site does not have yet.
func (s *pathSite) newNames(count int) (names []string) {
	for range count {
		s.serial++
		names = append(names, fmt.Sprint(s.word(), s.pick([]string{"", ".", "-", "_"}), s.word(), s.serial))
	}
	return names
}

// newFolders returns names of up to three levels, parents first.
func (s *pathSite) newFolders(count int) (names []string) {
	for i := range count {
		name := fmt.Sprint(s.pick(topics), s.pick([]string{" ", "-", ""}), s.word(), i)
		if i > 0 && s.rand.IntN(3) > 0 {
			if parent := s.pick(names); strings.Count(parent, "/") < 2 {
				name = parent + "/" + name
			}
		}
		names = append(names, name)
	}
	return names
}

// newMessage returns text with a median of 3 kB. Every tenth message also has an attachment, with a median of 30 kB.
func (s *pathSite) newMessage() string {
	size := func(median float64) int { return int(median * min(30, math.Exp(s.rand.NormFloat64()))) }

	var m strings.Builder
	s.serial++
	date := time.Date(2025, 1, 1, 0, s.serial, 0, 0, time.UTC).Format(time.RFC1123Z)
	fmt.Fprintf(&m, "From: %s@example.org\r\nTo: %s@example.com\r\nSubject: %s %s\r\nDate: %s\r\nMessage-ID: <%d@example.org>\r\n",
		s.word(), s.word(), s.word(), s.word(), date, s.serial)
	attached := s.rand.IntN(10) == 0
	if attached {
		m.WriteString("MIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=part\r\n\r\n--part\r\n")
	}

	m.WriteString("Content-Type: text/plain\r\n\r\n")
	for end := m.Len() + size(3000); m.Len() < end; m.WriteString("\r\n") {
		for range 10 {
			m.WriteString(s.word() + " ")
		}
	}
	if !attached {
		return m.String()
	}

	m.WriteString("--part\r\nContent-Type: application/octet-stream\r\nContent-Transfer-Encoding: base64\r\n\r\n")
	line := make([]byte, 57)
	for range 1 + size(30_000)/78 {
		for i := range line {
			line[i] = byte(s.rand.Uint32())
		}
		m.WriteString(base64.StdEncoding.EncodeToString(line) + "\r\n")
	}
	return m.String() + "--part--\r\n"
}

func (s *pathSite) nameUsers() {
	s.users, s.newcomers = s.newNames(s.sized(siteUsers)), s.newNames(2*firstLoginRounds)
	names := s.newNames(3)
	s.reader, s.collector, s.hoarder = names[0], names[1], names[2]
}

// logins returns the users who need a password at the backend, as peers and Cyrus alone do not log in as a proxy.
func (s *pathSite) logins() []string {
	return append([]string{s.reader, s.collector, s.hoarder}, s.newcomers...)
}

// pairUsers returns the ordinary users on the pair.
func (s *pathSite) pairUsers() []string { return s.users[len(s.users)/10:] }

func (s *pathSite) populate() {
	s.createUsers(s.other, s.users[:len(s.users)/10])
	s.createUsers(s.backend, s.pairUsers())
	s.asUser(s.backend, admin, "CREATE user/"+s.reader, "CREATE user/"+s.collector)

	s.folders = s.fillUser(s.backend, s.reader, s.sized(readerFolders), s.inbox(), 6)
	s.fillUser(s.backend, s.collector, 1, s.sized(20), 0)
}

// createUsers gives each user up to four folders, and a message.
func (s *pathSite) createUsers(n *cyrus.Node, users []string) {
	const sessions = 4

	var commands [sessions][]string
	for i, user := range users {
		commands[i%sessions] = append(commands[i%sessions], "CREATE user/"+user)
		for _, folder := range []string{"Sent", "Trash", "Drafts", "Junk"}[:s.rand.IntN(5)] {
			commands[i%sessions] = append(commands[i%sessions], "CREATE user/"+user+"/"+folder)
		}
	}
	var all errgroup.Group
	for _, list := range commands {
		all.Go(func() error { return runAs(n, admin, list) })
	}
	s.check(all.Wait())

	c, err := lmtpline.Dial(n.Addr(cyrus.TrustedLMTPPort))
	s.check(err)
	defer c.Close()
	for recipients := range slices.Chunk(users, 10) {
		s.check(deliver(s.newMessage(), recipients...)(c, 0))
	}
}

// fillUser adds subscribed folders with fewer than perFolder messages each, and messages in the inbox. It returns all folders,
// of which INBOX is one.
func (s *pathSite) fillUser(n *cyrus.Node, user string, folders, inbox, perFolder int) []string {
	names := s.newFolders(folders - 1)
	commands := append(s.appends("INBOX", inbox), "SUBSCRIBE INBOX")
	for _, name := range names {
		commands = append(commands, fmt.Sprintf("CREATE %q", name), fmt.Sprintf("SUBSCRIBE %q", name))
		commands = append(commands, s.appends(name, s.rand.IntN(max(1, perFolder)))...)
	}
	s.asUser(n, user, commands...)
	return append(names, "INBOX")
}

// appends returns the commands that add new messages to a folder.
func (s *pathSite) appends(folder string, count int) (commands []string) {
	for ; count > 0; count -= 200 {
		var command strings.Builder
		fmt.Fprintf(&command, "APPEND %q", folder)
		for range min(count, 200) {
			m := s.newMessage()
			fmt.Fprintf(&command, " (%s) {%d+}\r\n%s", s.pick([]string{``, `\Seen`, `\Seen`, `\Seen \Answered`}), len(m), m)
		}
		commands = append(commands, command.String())
	}
	return commands
}

// asUser runs commands directly at a backend.
func (s *pathSite) asUser(n *cyrus.Node, user string, commands ...string) {
	s.Helper()
	s.check(runAs(n, user, commands))
}

func runAs(n *cyrus.Node, user string, commands []string) error {
	c, err := imapline.Dial(n.Addr(cyrus.IMAPPort))
	if err != nil {
		return err
	}
	defer c.Close()

	c.Patience = pathPatience
	login := plainResponse(user, "murder")
	if user == admin {
		login = plainResponse("", admin)
	}
	for _, command := range append([]string{"AUTHENTICATE PLAIN " + login}, commands...) {
		if _, err := c.OK("%s", command); err != nil {
			return err
		}
	}
	return nil
}

// plainResponse is the SASL PLAIN response with which login acts as user, or as itself if user is empty.
func plainResponse(user, login string) string {
	return base64.StdEncoding.EncodeToString([]byte(user + "\x00" + login + "\x00" + password))
}
