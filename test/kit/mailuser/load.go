package mailuser

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
	"murder/test/kit/safety"
)

const (
	// patience is how long a client waits for a response.
	patience = 5 * time.Minute
	// pause separates the operations of each client.
	pause = 100 * time.Millisecond
)

// Traffic says where a Load goes. An empty address leaves its clients out.
type Traffic struct {
	// Backend gets a session that appends and one that reads. They bypass the frontends, and fail once the user has left.
	Backend string
	// IMAP is a frontend. It gets a session that appends, one that watches for expunges, and one login after another.
	IMAP string
	// LMTP is a frontend that needs no login. It gets one delivery after another.
	LMTP string
	// Mailbox replaces the user's folders as the place to append to and to watch. Deliveries then go to Recipient, and must
	// arrive in Mailbox.
	Mailbox, Recipient string
}

// Load is running clients, with a ledger of the messages that were acknowledged.
type Load struct {
	user    User
	traffic Traffic
	prefix  string
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex
	next     int
	acked    []string
	byClient map[string]int
	counts   Counts
}

// Counts is what a Load has seen. Lost, Bounced and Gone must be empty.
type Counts struct {
	Lost    []string // acknowledged messages that are missing, and messages that are there twice
	Bounced []string // 5xx replies
	Gone    []string // responses of a frontend that say that a message or mailbox is gone

	Acknowledged  int
	Deferred      int           // 4xx replies
	LongestAppend time.Duration // at the backend, among those that succeeded
}

// Start starts the clients. They stop with the test at the latest.
func (u User) Start(t testing.TB, traffic Traffic) *Load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Load{user: u, traffic: traffic, prefix: "load." + rand.Text()[:8] + ".", cancel: cancel, byClient: map[string]int{}}
	t.Cleanup(l.Stop)
	repeat := func(addr string, client func(context.Context)) {
		if addr != "" {
			l.running.Go(func() {
				for client(ctx); rest(ctx); {
					client(ctx)
				}
			})
		}
	}
	folder, watched := cmp.Or(traffic.Mailbox, u.Folder(LoadFolder)), cmp.Or(traffic.Mailbox, u.Folder(SharedFolder))
	examine := "EXAMINE " + imapline.Quote(watched)
	repeat(traffic.Backend, func(ctx context.Context) { l.imap(ctx, false, l.appender(folder, false)) })
	repeat(traffic.Backend, func(ctx context.Context) { l.imap(ctx, false, l.commands(false, examine, "FETCH 1 BODY.PEEK[]")) })
	repeat(traffic.IMAP, func(ctx context.Context) { l.imap(ctx, true, l.appender(folder, true)) })
	repeat(traffic.IMAP, func(ctx context.Context) { l.imap(ctx, true, l.commands(true, examine, "NOOP")) })
	repeat(traffic.IMAP, func(ctx context.Context) {
		l.imap(ctx, true, func(c *imapline.Conn) bool { l.do(c, true, examine); return false })
	})
	repeat(traffic.LMTP, l.deliver)
	return l
}

func rest(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pause):
		return true
	}
}

// imap logs in and repeats step for as long as it succeeds.
func (l *Load) imap(ctx context.Context, frontend bool, step func(*imapline.Conn) bool) {
	var c *imapline.Conn
	var err error
	if frontend {
		c, err = imapline.Login(l.traffic.IMAP, l.user.Name, l.user.password())
	} else {
		c, err = l.user.Login(l.traffic.Backend)
	}
	if err != nil {
		return
	}
	defer c.Close()
	c.Patience = patience
	for step(c) && rest(ctx) {
	}
}

var goneText = regexp.MustCompile(`(?i)^\* \d+ EXPUNGE|^\* VANISHED|\[NONEXISTENT\]|\[TRYCREATE\]|does not exist|has been (re)?moved`)

func (l *Load) do(c *imapline.Conn, frontend bool, command string) bool {
	r, err := c.Do("%s", command)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range append(r.Lines, r.Text) {
		if frontend && goneText.MatchString(line) {
			l.counts.Gone = append(l.counts.Gone, fmt.Sprintf("%.30q: %s", command, line))
		}
	}
	return err == nil && r.Status == "OK"
}

// commands returns a step that runs first once, and then again each time.
func (l *Load) commands(frontend bool, first, again string) func(*imapline.Conn) bool {
	return func(c *imapline.Conn) bool {
		command := first
		first = again
		return l.do(c, frontend, command)
	}
}

func (l *Load) appender(folder string, frontend bool) func(*imapline.Conn) bool {
	return func(c *imapline.Conn) bool {
		id, began := l.newID(), time.Now()
		m := Message(id, 1000)
		if !l.do(c, frontend, fmt.Sprintf("APPEND %s {%d+}\r\n%s", imapline.Quote(folder), len(m), m)) {
			return false
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.acked = append(l.acked, id); frontend {
			l.byClient[l.traffic.IMAP]++
		} else {
			l.counts.LongestAppend = max(l.counts.LongestAppend, time.Since(began))
		}
		return true
	}
}

func (l *Load) newID() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next++
	return fmt.Sprint(l.prefix, l.next)
}

func (l *Load) deliver(ctx context.Context) {
	c, err := lmtpline.Dial(l.traffic.LMTP)
	if err != nil {
		return
	}
	defer c.Close()
	for more := true; more; more = rest(ctx) {
		id := l.newID()
		replies, err := c.Deliver(Message(id, 1000), cmp.Or(l.traffic.Recipient, l.user.Name))
		if err != nil {
			return
		}
		l.mu.Lock()
		switch replies[0].Code / 100 {
		case 2:
			l.acked = append(l.acked, id)
			l.byClient[l.traffic.LMTP]++
		case 5:
			l.counts.Bounced = append(l.counts.Bounced, replies[0].String())
		default:
			l.counts.Deferred++
		}
		l.mu.Unlock()
	}
}

// Await returns when each frontend address has acknowledged two more messages, so one that was sent after the call.
// Call it before and after what is tested.
func (l *Load) Await(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	acked := func(addr string) int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.byClient[addr]
	}
	for addr, had := range map[string]int{l.traffic.IMAP: acked(l.traffic.IMAP), l.traffic.LMTP: acked(l.traffic.LMTP)} {
		for addr != "" && acked(addr) < had+2 {
			if !rest(ctx) {
				l.Stop()
				t.Fatalf("%s accepts no mail for %s: %.500s", addr, l.user.Name, fmt.Sprintf("%+v", l.counts))
			}
		}
	}
}

// Stop stops the clients after their current operation.
func (l *Load) Stop() {
	l.cancel()
	l.running.Wait()
}

// Count stops the clients and looks for the ledger's messages at the backend that now has the user.
func (l *Load) Count(backendIMAP string) (Counts, error) {
	l.Stop()
	found, subject := map[string]int{}, regexp.MustCompile(`Subject: (`+regexp.QuoteMeta(l.prefix)+`\d+)`)
	folders := []string{"INBOX", l.user.Folder(LoadFolder)}
	if l.traffic.Mailbox != "" {
		folders = []string{l.traffic.Mailbox}
	}
	err := l.user.session(backendIMAP, l.user.Name, func(s *session) {
		for _, folder := range folders {
			s.do("EXAMINE %s", imapline.Quote(folder))
			for _, m := range subject.FindAllStringSubmatch(strings.Join(s.do("UID FETCH 1:* BODY.PEEK[HEADER.FIELDS (SUBJECT)]"), "\n"), -1) {
				found[m[1]]++
			}
		}
	})
	counts := l.counts
	counts.Acknowledged = len(l.acked)
	for _, id := range l.acked {
		if found[id] == 0 {
			counts.Lost = append(counts.Lost, id+" is missing")
		}
	}
	for id, n := range found {
		if n > 1 {
			counts.Lost = append(counts.Lost, fmt.Sprintf("%s is there %d times", id, n))
		}
	}
	return counts, err
}

// ExpungeLoad expunges what loads have added. It also leaves a newly expunged message in SharedFolder, where a Picture counts
// them.
func (u User) ExpungeLoad(at Backend) error {
	return u.session(at.IMAP, u.Name, func(s *session) {
		m := Message(rand.Text(), 1000)
		s.do("APPEND %s {%d+}\r\n%s", imapline.Quote(u.Folder(SharedFolder)), len(m), m)
		for _, folder := range []string{"INBOX", LoadFolder, SharedFolder} {
			s.do("SELECT %s", imapline.Quote(u.Folder(folder)))
			// The dates of the messages that a user is created with are older.
			if _, set, ok := strings.Cut(join(s.do("SEARCH RETURN (ALL) SINCE 1-Feb-2025")), " ALL "); ok {
				s.do(`STORE %s +FLAGS.SILENT (\Deleted)`, set)
			}
			s.do("CLOSE")
		}
	})
}

// Check stops the load and fails the test if mail was lost, duplicated or bounced, a client was told that something is gone,
// or the user at the backend differs from the earlier picture. It logs the four counts.
func (l *Load) Check(t testing.TB, before Picture, now Backend) Counts {
	t.Helper()
	counts, err := l.Count(now.IMAP)
	if err != nil {
		t.Fatal(safety.If(safety.MailboxGone(err)), err)
	}
	var after Picture
	if l.traffic.Mailbox == "" {
		after, err = l.user.Picture(now)
	} else {
		after, err = l.user.Mailbox(now.IMAP, l.traffic.Mailbox, true)
	}
	if err != nil {
		t.Fatal(safety.If(safety.MailboxGone(err)), err)
	}
	differences := Differences(before, after, true)
	t.Logf("%s: %d messages acknowledged, %d deferred; lost or duplicated %d, bounced %d, reported gone %d, differences %d of %d facts",
		l.user.Name, counts.Acknowledged, counts.Deferred, len(counts.Lost), len(counts.Bounced), len(counts.Gone), len(differences), len(before))
	for _, faults := range [][]string{counts.Lost, counts.Bounced, counts.Gone, differences} {
		if len(faults) > 0 {
			t.Errorf(safety.Violation+"%s:\n%s", l.user.Name, strings.Join(faults[:min(len(faults), 10)], "\n"))
		}
	}
	return counts
}
