//go:build cyrus

package operations

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
)

// This file has clients that store mail in each way, and make each kind of change.

// writtenFolders are in the order in which they are read: the source of a MOVE before its target.
var writtenFolders = []string{"Source", "Moved", "Copied", "Appended", "Filed", "INBOX"}

const filingScript = `require "fileinto"; if header :is "X-Folder" "Filed" { fileinto "INBOX.Filed"; }`

// writer repeats one kind of write.
type writer struct {
	ledger *ledger
	verb   string // LMTP, fileinto, APPEND, COPY, MOVE, or a key of objectKinds
	user   string
	target place
	peer   string // for objects

	pending      letter // the delivery without an acknowledgement, which is sent again
	acknowledged atomic.Int64
	lastError    atomic.Value // a string
}

func (w *writer) kind() string {
	if w.target.user != w.user {
		return w.verb + "-between"
	}
	return w.verb
}

// writersOf creates the folders of two users on different backends, and returns a writer of each kind for both.
func (s *site) writersOf(l *ledger, one, other string) (all []*writer) {
	for user, peer := range map[string]string{one: other, other: one} {
		s.prepareFolders(user, peer)
		add := func(verb, owner, folder string) {
			all = append(all, &writer{ledger: l, verb: verb, user: user, target: place{owner, folder}})
		}
		for range 3 { // a duplicate needs a delivery in flight
			add("LMTP", user, "INBOX")
		}
		add("fileinto", user, "Filed")
		add("APPEND", user, "Appended")
		add("COPY", user, "Copied")
		add("COPY", peer, "Copied")
		add("MOVE", user, "Moved")
		add("MOVE", peer, "Moved")

		for kind := range objectKinds {
			if kind != "calendar" || s.real().http {
				all = append(all, &writer{verb: kind, user: user, target: place{user: user}, peer: peer})
			}
		}
	}
	return all
}

func (s *site) prepareFolders(user, peer string) {
	s.with(s.frontend("imap"), user, func(c session) {
		for _, folder := range writtenFolders {
			if folder == "INBOX" {
				continue
			}
			name := s.account(user).Folder(folder)
			if !c.change("CREATE "+name) || !c.change("SETACL "+name+" "+peer+" lrswi") {
				fail(brokenTest, "cannot create the folders of "+user)
			}
		}
	})

	put := fmt.Sprintf("PUTSCRIPT \"file\" {%d+}\r\n%s", len(filingScript), filingScript)
	_, err := s.account(user).Sieve(s.home(user).addr(cyrus.SievePort), put, `SETACTIVE "file"`)
	must(err)
}

// changePause leaves CPU time for mail, and limits the number of objects.
const changePause = 100 * time.Millisecond

// changeObjects changes new objects of one kind, until the first failure.
func (tr *traffic) changeObjects(ctx context.Context, w *writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := tr.site.clientAt(ctx, tr.frontend)

	return tr.repeat(w, func() (err error) {
		o := tr.site.newObject(w.verb, w.user, w.peer, tr.homes[w.user])
		for !o.finished() && !tr.stopping.Load() {
			time.Sleep(rand.N(2 * changePause))
			err = o.changeNext(c)
		}
		return err
	})
}

// traffic is writers that run at one frontend.
type traffic struct {
	site       *site
	frontend   string
	homes      map[string]string // the backends at the start, by user
	writers    []*writer
	imap, lmtp string
	pause      time.Duration // the mean, after each message or object
	stopping   atomic.Bool
	disconnect context.CancelFunc
	running    sync.WaitGroup
}

// startTraffic lets the writers store mail as fast as they can.
func (s *site) startTraffic(frontend string, writers []*writer) *traffic {
	return s.startPaced(frontend, writers, 0)
}

func (s *site) startPaced(frontend string, writers []*writer, pause time.Duration) *traffic {
	ctx, cancel := context.WithCancel(context.Background())
	tr := &traffic{site: s, frontend: frontend, homes: map[string]string{}, writers: writers, pause: pause,
		imap: s.cluster.Addr(frontend, "imap"), lmtp: s.cluster.Addr(frontend, "lmtp"), disconnect: cancel}
	records := s.records()
	for _, user := range userNames {
		tr.homes[user] = records[s.internalName(user)].server
	}

	for _, w := range writers {
		connect := tr.imapSession
		if w.verb == "LMTP" || w.verb == "fileinto" {
			connect = tr.lmtpSession
		} else if objectKinds[w.verb] != nil {
			connect = tr.changeObjects
		}
		tr.running.Go(func() {
			for !tr.stopping.Load() {
				if err := connect(ctx, w); err != nil {
					w.lastError.Store(err.Error())
					time.Sleep(probePause)
				}
			}
		})
	}
	return tr
}

// awaitProgress returns when each writer has another acknowledgement.
func (tr *traffic) awaitProgress() {
	before := map[*writer]int64{}
	for _, w := range tr.writers {
		before[w] = w.acknowledged.Load()
	}

	for _, w := range tr.writers {
		if !await(resumeLimit, func() bool { return w.acknowledged.Load() > before[w] }) {
			fail(stopped, fmt.Sprintf("%s of %s does not succeed: %v", w.kind(), w.user, w.lastError.Load()))
		}
	}
}

// finish waits for the replies to the writes that have begun.
func (tr *traffic) finish() {
	tr.stopping.Store(true)
	tr.running.Wait()
}

// abort closes the connections, as a load balancer does when a frontend is dead.
func (tr *traffic) abort() {
	tr.stopping.Store(true)
	tr.disconnect()
	tr.running.Wait()
}

func (tr *traffic) lmtpSession(ctx context.Context, w *writer) error {
	c, err := lmtpline.Dial(tr.lmtp)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, c.Abort)()

	return tr.repeat(w, func() error { return w.deliver(c) })
}

func (tr *traffic) imapSession(ctx context.Context, w *writer) error {
	c, err := imapline.Login(tr.imap, w.user, password)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	if w.verb == "APPEND" {
		return tr.repeat(w, func() error {
			_, _, err := w.appendTo(c, w.target)
			return err
		})
	}
	if _, err := c.OK("SELECT INBOX.Source"); err != nil {
		return err
	}
	return tr.repeat(w, func() error { return w.transfer(c) })
}

func (tr *traffic) repeat(w *writer, write func() error) error {
	for !tr.stopping.Load() {
		if err := write(); err != nil {
			return err
		}
		w.acknowledged.Add(1)
		time.Sleep(rand.N(2*tr.pause + 1))
	}
	return nil
}

// letter is a message of a writer.
type letter struct{ id, text string }

// newLetter returns mail as an MTA passes it on. Some lacks a Message-ID or a Date, and some shares its Message-ID. The Date then
// differs, or Cyrus itself would drop the message (lmtpd.c, deliver_mailbox).
func (w *writer) newLetter() letter {
	number := w.ledger.newNumber()
	id := fmt.Sprint("w", number)
	date := "Date: " + time.Unix(1767225600+int64(number), 0).UTC().Format(time.RFC1123Z) + "\r\n"
	messageID := "Message-ID: <" + id + "@example.org>\r\n"
	fields := []string{date + messageID, date, messageID, "", date + "Message-ID: <same@example.org>\r\n"}[number%5]

	return letter{id, receivedField(id, time.Now()) + "From: sender@example.org\r\nX-Folder: " + w.target.folder + "\r\n" +
		fields + "Subject: " + id + "\r\n" + bodyOf(id)}
}

func bodyOf(id string) string {
	return "\r\n" + strings.Repeat("This line belongs to the message "+id+".\r\n", 20)
}

func (w *writer) deliver(c *lmtpline.Conn) error {
	if w.pending == (letter{}) {
		w.pending = w.newLetter()
	}
	id, text := w.pending.id, w.pending.text
	replies, err := c.Deliver(text, w.user)
	if err != nil {
		return err
	}

	reply := replies[0]
	if reply.Code >= 500 {
		w.ledger.recordBounce(fmt.Sprint(w.user, ": ", reply))
	}
	if reply.Code != 250 {
		return fmt.Errorf("delivering %s: %s", id, reply)
	}

	w.pending = letter{}
	w.ledger.record(copyOf{id, w.target}, receipt{kind: w.kind()})
	return nil
}

func (w *writer) appendTo(c *imapline.Conn, to place) (id, uid string, err error) {
	l := w.newLetter()
	reply, err := c.OK("APPEND %s {%d+}\r\n%s", w.nameOf(to), len(l.text), l.text)
	if err != nil {
		return "", "", err
	}

	w.ledger.record(copyOf{l.id, to}, receipt{kind: "APPEND"})
	code := appendUID.FindStringSubmatch(reply.Text)
	if code == nil {
		return "", "", fmt.Errorf("no APPENDUID in %q", reply.Text)
	}
	return l.id, code[1], nil
}

// transfer appends a message to the selected folder, and copies or moves it.
func (w *writer) transfer(c *imapline.Conn) error {
	source := place{w.user, "Source"}
	id, uid, err := w.appendTo(c, source)
	if err != nil {
		return err
	}

	done := receipt{kind: w.kind()}
	if w.verb == "MOVE" {
		w.ledger.record(copyOf{id, source}, receipt{kind: "APPEND", movingTo: w.target})
		done.movedFrom = source
	}
	if _, err := c.OK("UID %s %s %s", w.verb, uid, w.nameOf(w.target)); err != nil {
		return err
	}
	w.ledger.record(copyOf{id, w.target}, done)
	return nil
}

func (w *writer) nameOf(p place) string {
	if p.user == w.user {
		return "INBOX." + p.folder
	}
	return "user." + p.user + "." + p.folder
}

var writtenSubject = regexp.MustCompile(`Subject: (w\d+)\r`)

// readWritten counts the writers' messages whose text is intact.
func (s *site) readWritten(clients map[string]*client) map[copyOf]int {
	found := map[copyOf]int{}
	for _, folder := range writtenFolders {
		for user, c := range clients {
			reply, err := c.imap(user, "EXAMINE "+s.account(user).Folder(folder), "UID FETCH 1:* BODY.PEEK[]")
			must(err)
			for _, line := range reply.Lines {
				if id := writtenSubject.FindStringSubmatch(line); id != nil && strings.Contains(line, bodyOf(id[1])) {
					found[copyOf{id[1], place{user, folder}}]++
				}
			}
		}
	}
	return found
}

// checkLedger fails if mail has bounced, or if these servers lack an acknowledged message or change, or have a message twice. A user
// whose server is nil is read through a frontend.
func (s *site) checkLedger(l *ledger, changed []*object, at map[string]*server) audit {
	if len(l.bounces) > 0 {
		fail(bounced, l.bounces[0])
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	clients := map[string]*client{}
	for user, n := range at {
		if clients[user] = s.clientAt(ctx, s.working(frontends)); n != nil {
			clients[user] = s.clientOf(ctx, n)
		}
	}

	a := l.compare(s.readWritten(clients))
	check := func(invariant string, list []copyOf) {
		lines := []string{a.String()}
		for _, c := range list[:min(len(list), 20)] {
			lines = append(lines, fmt.Sprintf("%v: %+v", c, l.receipts[c]))
		}
		if len(list) > 0 {
			fail(invariant, strings.Join(lines, "\n"))
		}
	}
	check(destroyed, a.lost)
	s.checkObjects(changed, func(user string) *client { return clients[user] }, stepLimit)
	check(undone, a.notMoved)
	check(duplicated, a.duplicates)

	for kind, count := range acknowledgedByKind(s.objects.all) {
		a.byKind[kind] += count
	}
	return a
}
