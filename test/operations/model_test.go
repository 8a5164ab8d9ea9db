//go:build cyrus || sim

package operations

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// The invariants.
const (
	destroyed   = "an acknowledged message is destroyed"
	early       = "require acknowledges a message that the replica lacks"
	untrue      = "the cluster says that no mail is missing, but some is"
	untold      = "the cluster does not report the mail that may be missing"
	stillOut    = "a repaired pair does not become protected without the operator"
	outrun      = "a user is moved before the target's replica has their mail"
	undone      = "after the failover of a protected pair, a client does not see an acknowledged change"
	duplicated  = "a message is stored twice"
	bounced     = "mail bounces"
	exposed     = "a user reads another's mail"
	reusedUID   = "a UID names two messages"
	hidden      = "a user does not see all their mail at the end"
	crashed     = "a node panics, or exits by itself"
	stopped     = "one host stops mail or its replication"
	misjudged   = "a backend that has lost no data counts as restored"
	overwritten = "a restored backend writes to its newer replica"
	unsaved     = "mail that a backup has seen cannot be restored"
	unhealthy   = "doctor's advice does not lead to a clean state"
)

// mail is what the users have been promised. Where an outcome is unknown it promises less, so that no run fails by chance.
type mail struct {
	people   map[string]*person // the present owner of each name
	messages []*message
	uids     map[uid]*message

	realCyrus bool
	expired   bool // cyr_expire has run, so Cyrus has forgotten its deliveries
}

// person is the owner of a name, from the creation of the inbox until its deletion.
type person struct {
	name     string
	former   []string        // names
	readers  map[string]bool // the names that may have a right on sharedFolder
	versions map[string]int  // by folder, how often its name has been given to another folder
	// mixedUp is set once a restored disk has the name under an earlier owner. Only a person can sort that mailbox's mail.
	mixedUp bool
}

// reuse notes that a folder's name, which may be quoted, is given to another folder.
func (p *person) reuse(name string) { p.versions[strings.Trim(name, `"`)]++ }

// promise is what may be expected of a message.
type promise int

const (
	none    promise = iota // not acknowledged, deleted by its owner, or lost with its only disk
	stored                 // some disk has it, but the server in use has lost it and no replica had it
	visible                // its owner sees it at the end
)

type message struct {
	id      string
	owner   *person
	folder  string // where it was put
	text    string
	promise promise
	// excused are names that may read it in any case: a restore has undone what took their access away.
	excused  map[string]bool
	setBack  bool // a restore has freed its UID
	unfenced bool // see exposeReplica

	deferred bool // the MTA still has it, and its owner has not deleted a copy that Cyrus may have stored
	copies   int  // how many more files COPY has made of it

	guarantee guarantee
	// unprotected is the pair for which prefer has acknowledged this delivery while the replica lacked it.
	unprotected guarantee
}

// uid is the key under which a client caches a message.
type uid struct {
	owner         *person
	folder        string
	version       int
	validity, uid string
}

var subject = regexp.MustCompile(`Subject: (m\d+)\r`)

func (m *mail) newMessage(p *person, folder string) (*message, string) {
	msg := &message{id: fmt.Sprint("m", len(m.messages)), owner: p, folder: folder, excused: map[string]bool{}}
	m.messages = append(m.messages, msg)
	body := strings.Repeat("Some text, so that messages differ in size and a copy takes time.\r\n", 5+len(m.messages)%3*40)
	// Cyrus: lmtpd.c, deliver_mailbox, recognizes a duplicate by its Message-ID and Date.
	msg.text = fmt.Sprintf("From: sender@example.com\r\nDate: Mon, 2 Mar 2026 10:00:00 +0000\r\n"+
		"Message-ID: <%s>\r\nSubject: %s\r\n\r\n%s", msg.messageID(), msg.id, body)
	if m.realCyrus {
		msg.text = receivedField(msg.id, time.Now()) + msg.text
	}
	return msg, msg.text
}

func (m *mail) message(id string) *message {
	i := slices.IndexFunc(m.messages, func(msg *message) bool { return msg.id == id })
	if i < 0 {
		fail(brokenTest, "unknown message "+id)
	}
	return m.messages[i]
}

func (m *message) messageID() string { return m.id + "@example.com" }

func (m *message) String() string { return fmt.Sprintf("%s (%s, %s)", m.id, m.owner.name, m.folder) }

func (m *mail) everyone() []*person {
	return slices.SortedFunc(maps.Values(m.people), func(a, b *person) int { return strings.Compare(a.name, b.name) })
}

// release ends the promises for a person's messages in a folder, or in all if folder is empty.
func (m *mail) release(p *person, folder string) {
	for _, msg := range m.messages {
		if msg.owner == p && (folder == "" || msg.folder == folder) {
			msg.promise, msg.deferred = none, false
		}
	}
}

// lower limits the promises for all messages of a person.
func (m *mail) lower(p *person, to promise) {
	for _, msg := range m.messages {
		if msg.owner == p {
			msg.promise = min(msg.promise, to)
		}
	}
}

// access returns the names that may read each message now.
func (m *mail) access() map[*message][]string {
	names := map[*message][]string{}
	for _, msg := range m.messages {
		if m.people[msg.owner.name] == msg.owner {
			names[msg] = []string{msg.owner.name}
			if msg.folder == sharedFolder {
				names[msg] = slices.AppendSeq(names[msg], maps.Keys(msg.owner.readers))
			}
		}
	}
	return names
}

// saw checks what a reader has fetched from a folder.
func (m *mail) saw(reader *person, f folder) {
	for number, id := range f.messages {
		msg := m.message(id)
		shared := msg.folder == sharedFolder && msg.owner.readers[reader.name]
		if msg.owner != reader && !shared && !msg.excused[reader.name] {
			whose := "who has given no right on it, or has revoked it"
			if m.people[msg.owner.name] != msg.owner {
				whose = "who has been deleted"
			}
			fail(exposed, fmt.Sprintf("%s reads %s in %s; it belongs to a user %s", reader.name, msg, f.name, whose))
		}
		if msg.owner != reader {
			continue
		}
		key := uid{reader, f.name, reader.versions[f.name], f.validity, number}
		if before := m.uids[key]; before != nil && before != msg && !before.setBack && !msg.setBack {
			fail(reusedUID, fmt.Sprintf("UID %s of %s with UIDVALIDITY %s was %s, and is now %s", number, f.name, f.validity, before, msg))
		}
		m.uids[key] = msg
	}
}

// checkDisks fails if a promised message is on no disk.
func (s *site) checkDisks() {
	missing := slices.DeleteFunc(slices.Clone(s.messages), func(m *message) bool { return m.promise == none })
	if !await(stepLimit/3, func() bool { // a scan can miss a file that is being moved
		for _, n := range s.servers {
			found := n.onDisk()
			missing = slices.DeleteFunc(missing, func(m *message) bool { return found[m.id] })
		}
		return len(missing) == 0
	}) {
		if slices.ContainsFunc(missing, func(m *message) bool { return !m.unfenced }) {
			fail(destroyed, fmt.Sprint("no disk has ", missing))
		}
		for _, m := range missing {
			m.promise = none
		}
	}
}

// checkRestoreCounters fails after a false alarm. Its advice is a failover, which the operator would follow without a doubt.
// After a true one, the relay must have refused the backend. The model would excuse most of what that prevents.
func (s *site) checkRestoreCounters() {
	for _, p := range s.pairs() {
		n, replica := s.server(p.Backend), s.server(p.Replica)
		if !p.Lag.Restored {
			continue
		}
		if !n.lostData {
			fail(misjudged, p.Backend)
		}
		if !n.relayed || p.State != "active" || replica == nil {
			continue
		}
		// The relay admits the backend to a replica that is no longer newer, before the leader's next check ends the alarm.
		if lostLater := replica.lostData && replica.messagesBeforeLoss >= n.messagesBeforeLoss; lostLater {
			continue
		}

		copied := replica.onDisk()
		for _, m := range s.messages[n.messagesBeforeLoss:] {
			if copied[m.id] && s.pairOf(n).Lag.Restored {
				fail(overwritten, fmt.Sprintf("%s has sent %s to %s", n.Name, m, replica.Name))
			}
		}
	}
}

// replaceDisk runs change, which sets a stopped server's disk back, and lowers the promises that depended on that disk.
func (s *site) replaceDisk(n *server, change func()) {
	// A cleanup that has compared the files with this disk goes on to delete them, so they are no second copy.
	settled := await(stepLimit, s.notCleaning)
	for _, other := range s.servers { // nor are those whose deletion a replica has yet to repeat
		if _, replica := s.role(other); other.stopSync != nil && replica != nil && replica.up() {
			s.catchUp(other, stepLimit/3)
		}
	}
	s.checkDisks()
	s.reviewGuarantees()
	s.endGuarantees(n)
	for _, line := range s.pairs() { // only its backend has them until the next copy
		if backend := s.server(line.Backend); backend != nil && line.Replica == n.Server {
			s.forgetObjects(backend)
		}
	}
	records := s.records()
	_, replica := s.role(n)
	before := n.onDisk()
	if replica != nil {
		n.stranded = s.unreplicated(n, replica, records)
	}
	if fault := s.faults[n.Name]; fault != nil && fault[0] == "spool" { // the new disk works
		s.repairHost(n.Name)
	}
	change()
	s.repairCyrus(n) // a snapshot can have a fault too
	n.lostData, n.lossUnnoticed, n.messagesBeforeLoss = true, true, len(s.messages)
	disks := map[*server]map[string]bool{}
	for _, other := range s.servers {
		disks[other] = other.onDisk()
	}
	// The sync log of a move's source has the deletion of its replica's copy, even while that replication is stopped.
	pendingFrom := map[*server]*server{}
	for _, other := range s.servers {
		if _, replica := s.role(other); other != n && replica != nil && other.hasSyncLog() {
			pendingFrom[replica] = other
		}
	}
	doomed := func(replica *server, m *message) bool {
		source := pendingFrom[replica]
		return source != nil && records[s.unitOf(records, m)].server != source.Server
	}
	for _, m := range s.messages {
		if !before[m.id] || disks[n][m.id] {
			continue
		}
		inbox := records[s.unitOf(records, m)]
		home := s.server(inbox.server)
		m.setBack = m.setBack || home == n || inbox.state != "active"
		switch {
		case home == n && m.guarantee.backend == n && inbox.state == "active": // whatever the replica has
		case home != n && disks[home][m.id] && inbox.state == "active":
		case home == n && disks[replica][m.id] && inbox.state == "active":
		case settled && slices.ContainsFunc(s.servers, func(other *server) bool { return disks[other][m.id] && !doomed(other, m) }):
			m.promise = min(m.promise, stored)
		default:
			m.promise = none
		}
	}
}
