//go:build cyrus || sim

package operations

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
)

// address is a user's login and recipient.
func (s *site) address(name string) string {
	if s.config.is("domains", "yes") {
		return name + "@example.org"
	}
	return name
}

// session is an IMAP session in which any command may fail. Without a connection all do.
type session struct {
	site *site
	conn *imapline.Conn
}

// with runs do in a session, which is closed if it takes too long.
func (s *site) with(addr, login string, do func(session)) {
	conn, err := s.login(addr, login)
	if err == nil {
		defer conn.Close()
		defer time.AfterFunc(finalLimit, func() { conn.Close() }).Stop()
	}
	do(session{s, conn})
}

func (s *site) login(addr, user string) (*imapline.Conn, error) {
	socket, err := s.platform.dial(addr)
	if err != nil {
		return nil, err
	}
	return imapline.LoginOn(socket, user, password)
}

// as runs do at the frontend.
func (s *site) as(p *person, do func(session)) {
	s.with(s.frontend("imap"), s.address(p.name), do)
}

// try reports whether a command has succeeded.
func (c session) try(command string) (lines string, ok bool) {
	if c.conn == nil {
		return "", false
	}
	r, err := c.conn.OK("%s", command)
	return strings.Join(r.Lines, "\n"), err == nil
}

// change is try for a command that belongs in the account of the run.
func (c session) change(command string) bool {
	if c.conn == nil {
		c.site.note("the login has failed")
		return false
	}
	r, err := c.conn.OK("%s", command)
	for _, line := range r.Lines {
		if strings.HasPrefix(line, "* NO ") {
			c.site.note(line)
		}
	}
	if err != nil {
		c.site.note(err.Error())
	}
	return err == nil
}

// folder is what a user finds in a mailbox.
type folder struct {
	name, validity string
	messages       map[string]string // by UID
}

var (
	validityCode = regexp.MustCompile(`\[UIDVALIDITY (\d+)\]`)
	fetched      = regexp.MustCompile(`UID (\d+) [^\n]*\n` + subject.String())
)

func (c session) read(verb, name string) (f folder, ok bool) {
	f = folder{name: name, messages: map[string]string{}}
	lines, ok := c.try(verb + " " + imapline.Quote(name))
	if !ok {
		return f, false
	}
	if code := validityCode.FindStringSubmatch(lines); code != nil {
		f.validity = code[1]
	}
	lines, ok = c.try("UID FETCH 1:* BODY.PEEK[HEADER.FIELDS (SUBJECT)]")
	for _, match := range fetched.FindAllStringSubmatch(lines, -1) {
		f.messages[match[1]] = match[2]
	}
	return f, ok
}

// look has a user read every folder that LIST shows. It checks what they get, and returns it.
func (s *site) look(p *person, onlyOwn bool) (seen map[string]bool) {
	seen = map[string]bool{}
	s.as(p, func(c session) {
		if c.conn == nil {
			return
		}
		names, _ := c.conn.List("*") // what cannot be listed is not seen
		for _, name := range names {
			others := strings.HasPrefix(name, "user.") || strings.HasPrefix(name, "Other Users") ||
				strings.Contains(name, sharedRoot) && p.name != sharedRoot
			if onlyOwn && others {
				continue
			}
			f, _ := c.read("EXAMINE", name)
			s.saw(p, f)
			for _, id := range f.messages {
				seen[id] = true
			}
		}
	})
	return seen
}

// blocked returns the names of the users whose server hangs or is unreachable. Their IMAP commands would only wait.
func (s *site) blocked() map[string]bool {
	if !slices.ContainsFunc(s.servers, s.keepsWaiting) {
		return nil
	}
	names, records := map[string]bool{}, s.records()
	for _, name := range ownerNames {
		if n := s.server(records[s.internalName(name)].server); n != nil && s.keepsWaiting(n) {
			names[name] = true
		}
	}
	return names
}

// populate creates the first users, each with mail in all folders and a reader.
func (s *site) populate() {
	for i, name := range userNames[:3] {
		if !await(finalLimit, func() bool { return s.createUser(name, s.servers[i/2]) }) {
			fail(brokenTest, "cannot create "+name)
		}
		p := s.people[name]
		p.readers[firstReader(name)] = true
		s.as(p, func(c session) {
			ok := s.deliver(p, finalLimit)
			for _, folder := range append([]string{sharedFolder}, ownFolders...) {
				ok = ok && s.appendTo(c, p, folder)
			}
			if !ok || !s.setRight(c, p, firstReader(name), true) {
				fail(brokenTest, "cannot fill the folders of "+name)
			}
		})
	}
	for _, n := range s.servers {
		if !s.catchUp(n, finalLimit) {
			fail(brokenTest, n.Name+" does not replicate")
		}
	}
}

// deliver reports whether a new message has been acknowledged in time.
func (s *site) deliver(p *person, limit time.Duration) bool {
	m, _ := s.newMessage(p, "INBOX")
	s.send(p, limit, m)
	return m.promise == visible
}

// resend retries a user's deferred messages, as the MTA does. One that the user has already must not arrive again.
func (s *site) resend(p *person, limit time.Duration) {
	queue := slices.DeleteFunc(slices.Clone(s.messages), func(m *message) bool { return m.owner != p || !m.deferred })
	queue = queue[max(len(queue)-floodSize, 0):]
	if len(queue) == 0 || !s.realCyrus || s.expired || s.mapRestored || s.blocked()[p.name] {
		s.send(p, limit, queue...)
		return
	}

	before := s.countInbox(p)
	s.send(p, limit, queue...)
	after := s.countInbox(p)
	for _, m := range queue {
		if before[m.id] > 0 && after[m.id] > before[m.id] {
			fail(duplicated, m.String())
		}
	}
}

// countInbox returns how often a user has each message there.
func (s *site) countInbox(p *person) map[string]int {
	counts := map[string]int{}
	s.as(p, func(c session) {
		inbox, _ := c.read("EXAMINE", strings.Trim(s.folderOf(p, "INBOX"), `"`))
		for _, id := range inbox.messages {
			counts[id]++
		}
	})
	return counts
}

// floodSize is the number of sessions that Postfix opens to one destination.
const floodSize = 20

// flood delivers many messages at once.
func (s *site) flood(p *person, limit time.Duration) {
	list := make([]*message, floodSize)
	for i := range list {
		list[i], _ = s.newMessage(p, "INBOX")
	}
	s.send(p, limit, list...)
}

// send delivers each message in a session of its own, and waits for the replies.
func (s *site) send(p *person, limit time.Duration, list ...*message) {
	type result struct {
		message *message
		reply   lmtpline.Reply
	}
	before := s.termsFor(&message{owner: p, folder: "INBOX"})
	addr, to, results := s.frontend("lmtp"), s.recipient(p), make(chan result, len(list))
	for _, m := range list {
		m.deferred = false
		go func() { results <- result{m, s.submit(addr, to, m.text)} }()
	}

	timeout := time.After(limit)
	for waiting := slices.Clone(list); len(waiting) > 0; {
		select {
		case r := <-results:
			waiting = slices.DeleteFunc(waiting, func(m *message) bool { return m == r.message })
			s.note(fmt.Sprint(r.message, ": ", r.reply))
			if r.reply.Code >= 500 {
				fail(bounced, fmt.Sprint(to, ": ", r.reply))
			}
			if r.message.deferred = r.reply.Code != 250; !r.message.deferred {
				s.acknowledgeDelivery(r.message, before)
			}
		case <-timeout:
			for _, m := range waiting {
				s.note(fmt.Sprint(m, ": no reply yet"))
				m.excused[p.name] = true // it can arrive when the name has another owner
			}
			return
		}
	}
}

func (s *site) submit(addr, to, text string) lmtpline.Reply {
	var c *lmtpline.Conn
	socket, err := s.platform.dial(addr)
	if err == nil {
		c, err = lmtpline.Open(socket)
	}
	if err != nil {
		return lmtpline.Reply{Text: "no reply"}
	}
	defer c.Close()

	replies, err := c.Deliver(text, to)
	if err != nil {
		return lmtpline.Reply{Text: "no reply"}
	}
	return replies[0]
}

// names returns the two names between which rename-folder changes a folder, the one that exists first.
func (s *site) names(c session, p *person, folder string) (present, other string) {
	present, other = s.folderOf(p, folder), s.folderOf(p, folder+"2")
	if _, ok := c.try("STATUS " + other + " (MESSAGES)"); ok {
		return other, present
	}
	return present, other
}

// appendTo creates the folder if necessary.
func (s *site) appendTo(c session, p *person, folder string) bool {
	name, _ := s.names(c, p, folder)
	if _, created := c.try("CREATE " + name); created {
		p.reuse(name)
	}
	m, text := s.newMessage(p, folder)
	before := s.termsFor(m)
	if c.change(fmt.Sprintf("APPEND %s {%d+}\r\n%s", name, len(text), text)) {
		s.note(m.String())
		s.acknowledge(m, before)
	}
	return m.promise == visible
}

// bulkFolder is changed only by copy-many, which doubles one message until it has bulkSize files.
const bulkFolder, bulkSize = "Bulk", 512

// copyMany gives the replica much work with few commands. It runs once for each user.
func (s *site) copyMany(c session, p *person, _ string) {
	if slices.ContainsFunc(s.messages, func(m *message) bool { return m.owner == p && m.folder == bulkFolder }) {
		return
	}
	name := s.folderOf(p, bulkFolder)
	if !s.appendTo(c, p, bulkFolder) || !c.change("SELECT "+name) {
		return
	}

	m := s.messages[len(s.messages)-1]
	for 1+m.copies < bulkSize && c.change("COPY 1:* "+name) {
		m.copies += 1 + m.copies
		s.checkClaims()
		c.try("NOOP") // for the new messages
	}
	s.note(fmt.Sprint(m, ": ", m.copies, " copies"))
}

// expunge removes one message.
func (s *site) expunge(c session, p *person, folder string) {
	name, _ := s.names(c, p, folder)
	f, _ := c.read("SELECT", strings.Trim(name, `"`))
	if s.saw(p, f); len(f.messages) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(f.messages)))
		m := s.message(f.messages[first])
		m.promise, m.deferred = none, false
		_ = c.change("UID STORE "+first+` +FLAGS.SILENT \Deleted`) && c.change("UID EXPUNGE "+first)
	}
}

func (s *site) renameFolder(c session, p *person, folder string) {
	from, to := s.names(c, p, folder)
	p.reuse(to)
	c.change("RENAME " + from + " " + to)
}

func (s *site) deleteFolder(c session, p *person, folder string) {
	name, _ := s.names(c, p, folder)
	if _, exists := c.try("STATUS " + name + " (MESSAGES)"); exists {
		s.release(p, folder)
		p.reuse(name)
		c.change("DELETE " + name)
	}
}

func (s *site) setRight(c session, p *person, reader string, granted bool) bool {
	target := s.folderOf(p, sharedFolder) + " " + s.address(reader)
	if granted {
		p.readers[reader] = true
		return c.change("SETACL " + target + " lr")
	}
	revoked := c.change("DELETEACL " + target)
	if revoked {
		delete(p.readers, reader)
	}
	return revoked
}

// inUse reports whether an administrator would work on a server: it runs, and is neither a replica nor failed over.
func (s *site) inUse(n *server) bool {
	return n != nil && n.up() && !slices.ContainsFunc(s.pairs(), func(p pair) bool {
		return p.State == "active" && p.Replica == n.Server || p.State != "active" && p.Backend == n.Server
	})
}

func (s *site) createUser(name string, n *server) (created bool) {
	if s.people[name] != nil || !s.inUse(n) {
		return false
	}
	s.with(s.frontend("imap"), "cyrus", func(c session) {
		created = c.change("CREATE " + s.rootOf(name) + " " + n.Server + "!default")
		created = created && (name != sharedRoot || s.restrictShared(c))
	})
	if created {
		s.people[name] = &person{name: name, readers: map[string]bool{}, versions: map[string]int{}}
	}
	return created
}

// administer runs a command on an inbox at the frontend. begin is called once the server has shown that it is there.
// Afterwards the user no longer has the name, unless the command has failed and the inbox still exists.
func (s *site) administer(p *person, command string, begin func()) (done bool) {
	inbox := s.account(p.name).Inbox()
	s.with(s.frontend("imap"), "cyrus", func(c session) {
		if !c.change("SETACL " + inbox + " cyrus lrswipkxtecda") {
			return
		}
		begin()
		done = c.change(command)
		if _, exists := c.try("STATUS " + inbox + " (MESSAGES)"); done || !exists {
			delete(s.people, p.name)
		}
	})
	return done
}

func (s *site) deleteUser(p *person) {
	time.Sleep(time.Second) // Cyrus keeps a folder whose namesake was deleted in the same second (mboxname.c, mboxname_todeleted)
	s.administer(p, "DELETE "+s.account(p.name).Inbox(), func() { s.release(p, "") })
}

func (s *site) renameUser(p *person, to string) {
	if s.people[to] != nil {
		return
	}
	passRights := func() {
		for _, owner := range s.people {
			if owner.readers[p.name] {
				owner.readers[to] = true
			}
		}
	}
	if s.administer(p, "RENAME "+s.account(p.name).Inbox()+" "+s.account(to).Inbox(), passRights) {
		for _, m := range s.messages { // the earlier owner's mail that a restore has put there is renamed too
			m.excused[to] = m.excused[to] || p.mixedUp && m.excused[p.name]
		}
		p.former = append(p.former, p.name)
		p.name, s.people[to] = to, p
	} else if s.people[p.name] == nil { // nobody knows which name has the mail
		s.lower(p, stored)
	}
}

// holds returns how many promised messages of a mailbox's owner a server has, or -1 if it does not show the mailbox.
func (s *site) holds(n *server, mailbox string) (count int) {
	if !n.up() {
		return -1
	}
	found := false
	s.with(n.addr(cyrus.IMAPPort), "cyrus", func(c session) {
		acl, exists := c.try("GETACL " + imapline.Quote(s.externalName(mailbox)))
		found = exists && !strings.Contains(acl, "murder-wipe") // see mbox.WipeACL
	})
	if !found {
		return -1
	}
	disk, records := n.onDisk(), s.records()
	for _, m := range s.messages {
		unit := s.unitOf(records, m) // each shared folder can be on a server of its own
		if m.promise == visible && disk[m.id] && (mailbox == unit || m.owner.name != sharedRoot && strings.HasPrefix(mailbox, unit+".")) {
			count++
		}
	}
	return count
}

// externalName converts a name of the map to the one that an administrator uses in IMAP.
func (s *site) externalName(mailbox string) string {
	domain, name, hasDomain := strings.Cut(mailbox, "!")
	if !hasDomain {
		name = mailbox
	}
	if s.config.is("separator", "slash") {
		name = strings.ReplaceAll(name, ".", "/")
	}
	if hasDomain {
		name += "@" + domain
	}
	return name
}
