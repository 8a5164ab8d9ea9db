package migration

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
)

// How often the load does what. It is a ceiling: who waits for an answer asks nothing else, and nobody makes up for
// lost time.
const (
	roundEvery  = 2 * time.Second // of a user: seven commands, four of them changes
	createEvery = time.Second     // of an administrator
	visitEvery  = time.Second / 2 // of those who deliver and look
	queueEvery  = time.Second / 2 // until a letter that was deferred is sent again
	patience    = 60 * time.Second
)

// users change folders, readers get mail; each has a mailbox before the load begins.
var (
	users   = []string{"u1", "u2", "u3", "u4"}
	readers = []string{"u5", "u6", "u7", "u8", "u9"}
)

// frontend is where users and mail come in.
type frontend struct{ name, imap, lmtp string }

// Load is what goes on in a murder while it is moved. Four users make, share, rename and delete folders; on each backend
// an administrator makes a user, who gets mail at once, and deletes every second one; on each frontend mail for an old
// user comes in, and somebody logs in and selects his mailbox, twice a second.
type Load struct {
	record
	world     *World
	name      string // in all names that it makes: no other load of this world has made them
	began     time.Time
	frontends []frontend
	stop      context.CancelFunc
	work      sync.WaitGroup
	serial    atomic.Int64

	letters sync.Mutex
	sent    map[string][]string // acknowledged and not yet read, by user
	taken   int                 // acknowledged
	lost    []string
}

// Prepare makes the mailboxes that the load needs, on all backends in turn.
func (w *World) Prepare() error {
	backends := w.Backends()
	for i, u := range slices.Concat(users, readers) {
		c, err := backends[i%len(backends)].IMAP(w.Admin())
		if err != nil {
			return err
		}
		_, err = c.OK("CREATE user.%s", u)
		c.Close()
		if err != nil {
			return err
		}
	}
	for _, f := range w.theirs() { // which hear of them later
		for _, u := range slices.Concat(users, readers) {
			if err := eventually(func() error {
				c, err := imapline.Login(f.imap, u, w.Password())
				if err != nil {
					return err
				}
				defer c.Close()
				_, err = c.OK("SELECT INBOX")
				return err
			}); err != nil {
				return fmt.Errorf("%s at %s: %w", u, f.name, err)
			}
		}
	}
	return nil
}

// theirs are the frontends of Cyrus.
func (w *World) theirs() []frontend {
	var all []frontend
	for _, n := range w.Frontends() {
		all = append(all, frontend{n.Name, n.Addr(cyrus.IMAPPort), n.Addr(cyrus.TrustedLMTPPort)})
	}
	return all
}

// ours is our frontend.
func (w *World) ours() frontend {
	return frontend{"f1", w.Cluster.Addr("f1", "imap"), w.Cluster.Addr("f1", "lmtp")}
}

// Begin starts the load at some frontends; without any at Cyrus's own.
func (w *World) Begin(at ...frontend) *Load {
	if len(at) == 0 {
		at = w.theirs()
	}
	ctx, stop := context.WithCancel(context.Background())
	w.loads++
	l := &Load{world: w, name: fmt.Sprintf("l%d", w.loads), began: time.Now(), stop: stop, frontends: at, sent: map[string][]string{}}
	for i, u := range users {
		f := l.frontends[i%len(l.frontends)]
		l.work.Go(func() { l.user(ctx, l.client(u, f.name, f.imap)) })
	}
	for _, n := range w.Backends() {
		l.work.Go(func() { l.admin(ctx, l.client(w.Admin(), n.Name, n.Addr(cyrus.IMAPPort)), n.Name) })
	}
	for i, f := range l.frontends {
		l.work.Go(func() { l.visits(ctx, i, f) })
	}
	return l
}

// GoOn returns when so many more changes have been answered, well or not, and the load has gone on for so long.
func (l *Load) GoOn(changes int, atLeast time.Duration) error {
	end := time.Now().Add(atLeast)
	want := l.changes() + changes
	for limit := end.Add(2 * patience); l.changes() < want || time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(limit) {
			return fmt.Errorf("the load stands still: %d changes, not %d", l.changes(), want)
		}
	}
	return nil
}

// Rest ends the load when everybody has his answer.
func (l *Load) Rest() {
	l.stop()
	l.work.Wait()
}

func (l *Load) client(user, at, addr string) *client {
	return &client{rec: &l.record, who: user + " at " + at, addr: addr, user: user, password: l.world.Password()}
}

// each does something again and again until ctx ends.
func each(ctx context.Context, every time.Duration, do func(n int)) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		do(n)
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// user lives with a folder; what is refused ends the round.
func (l *Load) user(ctx context.Context, c *client) {
	defer c.leave()
	each(ctx, roundEvery, func(n int) {
		if n%5 == 0 && !c.login() {
			return
		}
		folder, kept := fmt.Sprintf("INBOX.%snew%d", l.name, n), fmt.Sprintf("INBOX.%skept%d", l.name, n)
		for _, step := range []struct {
			kind    kind
			command string
		}{
			{change, "CREATE " + folder},
			{look, "STATUS " + folder + " (MESSAGES)"},
			{change, "SETACL " + folder + " u9 lrs"},
			{change, "RENAME " + folder + " " + kept},
			{look, "STATUS " + kept + " (MESSAGES)"},
			{change, "DELETE " + kept},
		} {
			if _, good := c.do(step.kind, "%s", step.command); !good {
				return
			}
		}
	})
}

// admin makes users on one backend, in one session, and deletes every second one after its mail was read.
func (l *Load) admin(ctx context.Context, c *client, backend string) {
	defer c.leave()
	each(ctx, createEvery, func(n int) {
		user := fmt.Sprintf("%s%sn%d", l.name, backend, n)
		if _, good := c.do(change, "CREATE user.%s", user); !good {
			return
		}
		l.mail(l.frontends[n%len(l.frontends)], user)
		if n%2 == 0 {
			return
		}
		if _, good := c.do(change, "SETACL user.%s %s lrswipkxtecda", user, l.world.Admin()); !good {
			return
		}
		if len(l.read(user, nil)) == 0 || l.readBeforeEnd(c, user) {
			c.do(change, "DELETE user.%s", user)
		}
	})
}

// readBeforeEnd strikes the letters of a user off the ledger whose mailbox is about to be deleted.
func (l *Load) readBeforeEnd(c *client, user string) bool {
	if _, good := c.do(look, "EXAMINE user.%s", user); !good {
		return false
	}
	reply, good := c.do(look, "FETCH 1:* BODY.PEEK[HEADER.FIELDS (SUBJECT)]")
	if !good {
		return false
	}
	if left := l.read(user, reply.Lines); len(left) > 0 {
		l.letters.Lock()
		l.lost = append(l.lost, fmt.Sprintf("%v of %s, at its backend: %q", left, user, reply.Lines))
		l.letters.Unlock()
	}
	_, good = c.do(look, "UNSELECT")
	return good
}

// visits are deliveries to old users, and logins.
func (l *Load) visits(ctx context.Context, i int, f frontend) {
	each(ctx, visitEvery, func(n int) {
		reader := readers[(n+i)%len(readers)]
		l.mail(f, reader)
		c := l.client(reader, f.name, f.imap)
		defer c.leave()
		c.do(look, "SELECT INBOX")
	})
}

// mail sends one letter until it is taken or refused for good, as an MTA does.
func (l *Load) mail(f frontend, user string) {
	id := fmt.Sprintf("%s-letter-%d", l.name, l.serial.Add(1))
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(queueEvery) {
		good, later := deliver(&l.record, f, id, user)
		if good {
			l.letters.Lock()
			l.sent[user] = append(l.sent[user], id)
			l.taken++
			l.letters.Unlock()
		}
		if !later {
			return
		}
	}
	l.add(Event{At: time.Now(), Who: "mail at " + f.name, What: id + " for " + user, Answer: "put off for " + patience.String(), kind: look})
}

// read strikes off what has been seen of a user's letters, and returns what is left.
func (l *Load) read(user string, lines []string) []string {
	l.letters.Lock()
	defer l.letters.Unlock()
	seen := map[string]bool{}
	for _, line := range lines {
		if _, rest, ok := strings.Cut(line, "Subject: "); ok {
			id, _, _ := strings.Cut(rest, "\r\n")
			seen[id] = true
		}
	}
	l.sent[user] = slices.DeleteFunc(l.sent[user], func(id string) bool { return seen[id] })
	return slices.Clone(l.sent[user])
}

// fetch reads all letters that are left, through the frontends, as their users.
func (l *Load) fetch() {
	l.letters.Lock()
	names := slices.Sorted(maps.Keys(l.sent))
	l.letters.Unlock()
	for i, user := range names {
		if len(l.read(user, nil)) == 0 {
			continue
		}
		try := i
		err := eventually(func() error {
			f := l.frontends[try%len(l.frontends)]
			try++
			lines, err := l.world.mailbox(f, user)
			if left := l.read(user, lines); len(left) > 0 {
				return errors.Join(fmt.Errorf("%v of %s cannot be read at %s", left, user, f.name), err)
			}
			return nil
		})
		if err != nil {
			l.lost = append(l.lost, err.Error())
		}
	}
}

// mailbox is what a user's INBOX holds, seen by the administrator in the user's place (RFC 4616).
func (w *World) mailbox(f frontend, user string) ([]string, error) {
	c, err := imapline.Dial(f.imap)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	plain := base64.StdEncoding.EncodeToString([]byte(user + "\x00" + w.Admin() + "\x00" + w.Password()))
	if _, err := c.OK("AUTHENTICATE PLAIN %s", plain); err != nil {
		return nil, err
	}
	if _, err := c.OK("EXAMINE INBOX"); err != nil {
		return nil, err
	}
	reply, err := c.OK("FETCH 1:* BODY.PEEK[HEADER.FIELDS (SUBJECT)]")
	return reply.Lines, err
}

// eventually tries for some seconds.
func eventually(try func() error) error {
	for end := time.Now().Add(patience / 3); ; time.Sleep(50 * time.Millisecond) {
		err := try()
		if err == nil || time.Now().After(end) {
			return err
		}
	}
}
