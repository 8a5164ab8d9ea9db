//go:build cyrus

package operations

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
)

// This file has clients that store mail in each way that synchronous replication covers.

// writtenFolders are in the order in which they are read: the source of a MOVE before its target.
var writtenFolders = []string{"Source", "Moved", "Copied", "Appended", "Filed", "INBOX"}

const filingScript = `require "fileinto"; if header :is "X-Folder" "Filed" { fileinto "INBOX.Filed"; }`

// writer repeats one kind of write.
type writer struct {
	ledger *ledger
	verb   string // LMTP, fileinto, APPEND, COPY or MOVE
	user   string
	target place

	pending      string // the message without an acknowledgement, which is sent again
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
		add("LMTP", user, "INBOX")
		add("fileinto", user, "Filed")
		add("APPEND", user, "Appended")
		add("COPY", user, "Copied")
		add("COPY", peer, "Copied")
		add("MOVE", user, "Moved")
		add("MOVE", peer, "Moved")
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

// traffic is writers that run at one frontend.
type traffic struct {
	writers    []*writer
	imap, lmtp string
	stopping   atomic.Bool
	disconnect context.CancelFunc
	running    sync.WaitGroup
}

func (s *site) startTraffic(frontend string, writers []*writer) *traffic {
	ctx, cancel := context.WithCancel(context.Background())
	tr := &traffic{writers: writers, imap: s.cluster.Addr(frontend, "imap"), lmtp: s.cluster.Addr(frontend, "lmtp"), disconnect: cancel}
	for _, w := range writers {
		connect := tr.imapSession
		if w.verb == "LMTP" || w.verb == "fileinto" {
			connect = tr.lmtpSession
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
	}
	return nil
}

// nextMessage returns the pending message, or a new one.
func (w *writer) nextMessage() (id, text string) {
	if w.pending == "" {
		w.pending = w.ledger.newID()
	}
	return w.pending, "X-Folder: " + w.target.folder + "\r\n" + mailuser.Message(w.pending, 1000)
}

func (w *writer) deliver(c *lmtpline.Conn) error {
	id, text := w.nextMessage()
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

	w.pending = ""
	w.ledger.record(copyOf{id, w.target}, receipt{kind: w.kind()})
	return nil
}

var appendUID = regexp.MustCompile(`\[APPENDUID \d+ (\d+)\]`)

func (w *writer) appendTo(c *imapline.Conn, to place) (id, uid string, err error) {
	id, text := w.nextMessage()
	reply, err := c.OK("APPEND %s {%d+}\r\n%s", w.nameOf(to), len(text), text)
	if err != nil {
		return "", "", err
	}

	w.pending = ""
	w.ledger.record(copyOf{id, to}, receipt{kind: "APPEND"})
	code := appendUID.FindStringSubmatch(reply.Text)
	if code == nil {
		return "", "", fmt.Errorf("no APPENDUID in %q", reply.Text)
	}
	return id, code[1], nil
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

// readWritten counts the writers' messages whose text is intact. addrs has an IMAP server for each user.
func (s *site) readWritten(addrs map[string]string) map[copyOf]int {
	sessions := map[string]*imapline.Conn{}
	for user, addr := range addrs {
		c, err := s.account(user).Login(addr)
		must(err)
		defer c.Close()
		sessions[user] = c
	}

	found := map[copyOf]int{}
	for _, folder := range writtenFolders {
		for user, c := range sessions {
			_, err := c.OK("EXAMINE %s", s.account(user).Folder(folder))
			must(err)
			reply, err := c.OK("UID FETCH 1:* BODY.PEEK[]")
			must(err)
			for _, line := range reply.Lines {
				if id := writtenSubject.FindStringSubmatch(line); id != nil && strings.Contains(line, mailuser.Message(id[1], 1000)) {
					found[copyOf{id[1], place{user, folder}}]++
				}
			}
		}
	}
	return found
}

// checkLedger fails if mail has bounced, or an acknowledged message is missing at these IMAP servers.
func (s *site) checkLedger(l *ledger, addrs map[string]string) audit {
	if len(l.bounces) > 0 {
		fail(bounced, l.bounces[0])
	}

	a := l.compare(s.readWritten(addrs))
	if len(a.lost) > 0 {
		lines := []string{a.String()}
		for _, c := range a.lost[:min(len(a.lost), 20)] {
			lines = append(lines, fmt.Sprintf("%v: %+v", c, l.receipts[c]))
		}
		fail(destroyed, strings.Join(lines, "\n"))
	}
	return a
}
