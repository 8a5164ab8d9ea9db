package imap

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// A mailbox that leaves a server, or gets another name, looks there as if somebody had removed all its messages, and a
// client with a copy of them removes those, too. So such words are passed on only when the map, asked anew, still has the
// mailbox there, and the server, too: it tells the map of a move before it gives the mailbox up, but of another name only
// afterwards. Otherwise the connection is given up, and the session detaches or ends. Of a mailbox that has been
// deleted, the words are true.
//
// Cyrus: index_check writes "* 1 EXPUNGE" for each message, or "* VANISHED 1:" and the last UID, whoever asks and
// whatever for; FETCH, STORE and EXPUNGE are refused because the mailbox does not exist. mboxlist_renamemailbox commits on the
// server, then in MUPDATE. Since 3.4 a lock keeps that moment from the users of personal mailboxes, not from those of shared ones.

// errVanished is why a connection is given up whose mailbox is there no more.
var errVanished = errors.New("the mailbox has been moved, renamed or deleted")

// firstGone is said of each message when all have gone, or only the first ones.
const firstGone = "* 1 EXPUNGE\r\n"

// census is what a pump knows of the mailbox that is open on its connection.
type census struct {
	entry    mbox.Entry // in the map; without a name once the client knows that it is gone
	messages int
	// held is how many times firstGone has come in a row and has not been passed on.
	held int
}

// number handles a line that may change the number of messages; done means that it has been read. False as more ends
// the pump.
func (c *conn) number(head []byte, x *exchange) (done, more bool) {
	word, rest := imapwire.CutWord(head[len("* "):])
	if strings.EqualFold(string(word), "VANISHED") {
		return true, c.vanished(x)
	}
	n, err := strconv.Atoi(string(word))
	if err != nil {
		return false, true
	}
	switch word, _ = imapwire.CutWord(rest); strings.ToUpper(string(word)) {
	case "EXISTS":
		if n != c.census.messages {
			c.census.messages = n
			c.viewChanged(false)
		}
	case "EXPUNGE":
		if n > c.census.messages {
			c.forbidResume(reasonUnsupported) // the client and the backend count differently
		}
		c.census.messages--
		if n == 1 {
			c.census.held++
			return true, c.skip()
		}
		return false, c.confirmExpunge(true, nil, x)
	}
	return false, true
}

// vanished passes on a VANISHED line (RFC 7162 section 3.2.10).
func (c *conn) vanished(x *exchange) bool {
	line, err := c.in.ReadResponse(c.maxResponse())
	if err != nil {
		c.lost(err, true)
		return false
	}
	_, set, _ := bytes.Cut(bytes.TrimSpace(line[len("* "):]), []byte(" "))
	if !imapwire.HasPrefixFold(set, "(EARLIER)") {
		c.census.messages -= members(string(set))
		var next []byte
		if x != nil && x.removes {
			if next, err = c.in.Head(); err != nil {
				c.lost(err, true)
				return false
			}
		}
		if !c.confirmExpunge(c.census.messages > 0, next, x) {
			return false
		}
	} else if x != nil && x.take != nil && x.take(line) {
		return true
	}
	c.s.writeRaw(line)
	return true
}

// maxResponse limits a response that can have a range of UIDs for each message.
func (c *conn) maxResponse() int {
	return maxTaken + max(c.census.messages, 0)*len("4294967295:4294967295,")
}

// members counts the numbers in a set.
func members(set string) int {
	n := 0
	for part := range strings.SplitSeq(set, ",") {
		from, to, ranged := strings.Cut(part, ":")
		a, _ := strconv.Atoi(from)
		z := a
		if ranged {
			z, _ = strconv.Atoi(to)
		}
		n += max(a, z) - min(a, z) + 1
	}
	return n
}

// release passes on what has been held, now that next comes: nil when nothing does for now. False means that the
// connection has been given up.
func (c *conn) release(next []byte, x *exchange) bool {
	n := c.census.held
	if n == 0 || bytes.HasPrefix(next, []byte(firstGone)) {
		return true
	}
	c.census.held = 0
	// Messages that are left prove that the mailbox is, once it is known that no more of these lines follow.
	if !c.confirmExpunge(next != nil && c.census.messages > 0, next, x) {
		return false
	}
	c.s.writeRaw(bytes.Repeat([]byte(firstGone), n))
	return true
}

// silent releases what is held when the backend need not say anything more by itself.
func (c *conn) silent() bool {
	if c.census.held == 0 {
		return true
	}
	c.mu.Lock()
	busy := len(c.queue) > 0 && !c.queue[0].rests
	c.mu.Unlock()
	return busy || c.release(nil, nil)
}

// confirmExpunge is believes for an expunge, which the caller relays after true.
func (c *conn) confirmExpunge(some bool, next []byte, x *exchange) bool {
	if !c.believes(some, next, x) {
		return false
	}
	c.viewChanged(true)
	return true
}

// believes decides whether messages have been removed, as the backend says, or the mailbox has left that server. Then the
// connection is given up. A command that removes them, or the mailbox, and succeeds has done just that.
func (c *conn) believes(some bool, next []byte, x *exchange) bool {
	if c.census.entry.Name == "" {
		return true // the client knows
	}
	own := x != nil && x.removes && bytes.HasPrefix(next, []byte(x.tag+" OK "))
	if c.here() && (some || own || c.stays() && c.serves()) {
		return true
	}
	if own || c.deleted() {
		c.census.entry.Name = ""
		return true
	}
	c.lost(errVanished, true)
	return false
}

// here reports whether the local copy of the map has the open mailbox on this server.
func (c *conn) here() bool {
	name := c.census.entry.Name
	e, ok := c.s.cfg.Directory.View().Get(name)
	return ok && e.State == mbox.Active && c.s.srv.same(e.Location.Server(), c.server)
}

// stays is here after a barrier.
func (c *conn) stays() bool {
	ctx, cancel := context.WithTimeout(c.s.srv.ctx, c.s.cfg.Limits.Barrier)
	defer cancel()
	_, err := c.s.cfg.Directory.Barrier(ctx)
	c.extend() // the backend was not silent meanwhile
	return err == nil && c.here()
}

// sight is what a server has said of a mailbox.
type sight struct {
	asked time.Time
	there bool
}

// serves reports whether the server, asked anew on another connection, has the open mailbox. Many sessions may want to know
// that at the same time, of which one asks for all who came before.
func (c *conn) serves() bool {
	defer c.extend() // the backend was not silent meanwhile
	s := c.s
	s.mu.Lock()
	user := s.user
	s.mu.Unlock()
	name, _ := s.cfg.Namespace.View(user, s.admin, false).External(c.census.entry.Name) // UTF-8 is not enabled there
	for since := time.Now(); ; {
		found := <-s.srv.sights.DoChan(string(c.server+" "+mbox.Server(c.census.entry.Name)), func() (any, error) {
			saw := sight{asked: time.Now()}
			so, err := s.srv.connect(s.srv.ctx, c.server, string(user), "")
			if err == nil {
				so.Net.SetDeadline(time.Now().Add(s.cfg.Limits.BackendReply))
				_, err = so.Examine(string(name))
				so.Logout()
			}
			saw.there = err == nil
			return saw, nil
		})
		if saw, ok := found.Val.(sight); !ok || !saw.asked.Before(since) {
			return ok && saw.there
		}
	}
}

// deletedWithin is how long a deleted mailbox may take to appear among those.
const deletedWithin = time.Second

// deleted reports whether the open mailbox has been deleted, and not renamed: the map has nothing under its name then, and
// soon a newer record in the tree of deleted mailboxes. The map may not have heard of it yet.
//
// Cyrus: delete_mode "delayed" renames to DELETED, the old name and the time in hexadecimal digits. With "immediate" a
// backend tells the map nothing, and so the mailbox is here.
func (c *conn) deleted() bool {
	was := c.census.entry
	domain, local := was.Name.Split()
	tree := mbox.Name(cmp.Or(c.s.cfg.Namespace.Deleted, "DELETED") + "." + string(local) + ".")
	if domain != "" {
		tree = mbox.Name(domain+"!") + tree
	}
	patience := time.NewTimer(deletedWithin)
	defer patience.Stop()
	for {
		step := c.s.srv.follow.next()
		view := c.s.cfg.Directory.View()
		now, exists := view.Get(was.Name)
		if exists && (now.State != mbox.Active || !c.s.srv.same(now.Location.Server(), c.server)) {
			return false
		}
		found := false
		view.Ascend(tree, func(e mbox.Entry) bool {
			stamp, below := strings.CutPrefix(string(e.Name), string(tree))
			found = below && e.Index > was.Index && !strings.Contains(stamp, ".")
			return below && !found
		})
		if found && !exists {
			return true
		}
		select {
		case <-step:
		case <-patience.C:
			return false
		case <-c.s.srv.ctx.Done():
			return false
		}
	}
}
