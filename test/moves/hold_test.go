//go:build cyrus

package moves

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/textproto"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/moves/move"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

// TestHold checks what clients and MTAs see while a user is moved.
func TestHold(t *testing.T) {
	t.Parallel()
	s := startPairSite(t, harness.Options{Coordinators: 1, Frontends: 2, Args: []string{"--set", "move.settle=2s", "--set", "move.retry_delay=1s"}},
		cyrus.Options{Users: []string{"u1", "u2", "u3", "u4", "u5", "u6", "u7", "u8"}, Conf: map[string][]string{"": {"sieve_maxscripts: 10000"}}})
	t.Run("IMAP clients and an MTA", s.testClients)
	t.Run("fifty deliveries a second", s.testDeliveries)
	t.Run("POP3 and ManageSieve", s.testPOP3AndSieve)
	t.Run("a user's first ManageSieve session", s.testFirstSieveSession)
	t.Run("a retry after the move is stored once", s.testRetryAfterMove)
	t.Run("pushes in every step", s.testPushes)
	t.Run("a frontend hangs and dies", s.testLostFrontend)
}

func (s *pairSite) startMove(t *testing.T, user string, flags ...string) (p move.PlanStatus) {
	t.Helper()
	noError(t, s.MurderctlJSON(t.Context(), s.at, &p, append([]string{"move", "user", user, "--to", s.be2.Server, "--yes", "--detach"}, flags...)...))
	return p
}

func (s *pairSite) awaitMove(t *testing.T, p move.PlanStatus, what string, wanted func(move.Status) bool) (m move.Status) {
	t.Helper()
	pairAwait(t, "the move "+what, func() error {
		now, err := pairGet(t, s, move.GetPlan.At(fmt.Sprint(p.ID)))
		if err != nil {
			return err
		}
		if m = now.Moves[0]; !wanted(m) && now.Finished() {
			t.Fatalf("the move has ended: %+v", m)
		}
		return pairCheck(wanted(m), m)
	})
	return m
}

func (s *pairSite) finishMove(t *testing.T, p move.PlanStatus) move.Status {
	t.Helper()
	return s.awaitMove(t, p, "is done", func(m move.Status) bool { return m.Step == move.StepDone })
}

// idler keeps INBOX in IDLE, and reconnects after BYE.
type idler struct {
	idling, reconnections atomic.Int32
	conn                  atomic.Pointer[imapline.Conn]
}

// session returns true if the client must reconnect.
func (i *idler) session(addr, user string) (again bool, err error) {
	c, err := imapline.Login(addr, user, "labpass")
	if err != nil {
		return false, err
	}
	defer c.Close()
	c.Patience = pairPatience
	if r, err := c.Do("SELECT INBOX"); err != nil || r.Status != "OK" {
		return true, cmp.Or(err, pairCheck(strings.Contains(r.Text, "[UNAVAILABLE]"), r))
	}
	tag, _ := c.Send("IDLE") // a BYE may be on its way
	for {
		line, err := c.Line(pairPatience)
		switch {
		case err != nil:
			return false, fmt.Errorf("the session ended without BYE: %w", err)
		case strings.HasPrefix(line, "+"):
			i.conn.Store(c)
			i.idling.Store(i.reconnections.Load() + 1)
		case strings.HasPrefix(line, tag+" OK"):
			return false, nil
		case strings.HasPrefix(line, "* BYE [UNAVAILABLE]"):
			i.reconnections.Add(1)
			more, err := c.Line(pairPatience)
			return true, pairCheck(err != nil, "after BYE: "+more)
		case strings.Contains(line, "EXPUNGE"), strings.Contains(line, "VANISHED"), strings.HasPrefix(line, "* BYE"):
			return false, errors.New(line)
		}
	}
}

// syncOnce returns what a client that keeps a copy compares: the folders, and the UIDs of one. It is "" after a temporary failure.
func syncOnce(addr string, u mailuser.User) (state string, err error) {
	c, err := imapline.Login(addr, u.Name, "labpass")
	if err != nil {
		return "", err
	}
	defer c.Close()
	c.Patience = pairPatience
	for _, command := range []string{`LIST "" *`, "SELECT " + u.Folder(mailuser.SharedFolder), "UID SEARCH ALL"} {
		r, lost := c.Do("%s", command)
		if lost != nil || strings.Contains(r.Text, "[UNAVAILABLE]") {
			return "", nil // the client tries again
		}
		if r.Status != "OK" {
			return "", fmt.Errorf("%s: %s", command, r.Text)
		}
		for _, line := range r.Lines {
			if compared := syncCompared.FindStringSubmatch(line); compared != nil {
				state += compared[1] + compared[2] + "\n"
			}
		}
	}
	return state, nil
}

var syncCompared = regexp.MustCompile(`^\* LIST \([^)]*\) (.*)|(UIDVALIDITY \d+|SEARCH.*|EXPUNGE)`)

// transport asks the socketmap as Postfix does, and returns the address.
func (s *pairSite) transport(user string) (string, error) {
	c, err := net.Dial("tcp", s.Addr("f1", "socketmap"))
	if err != nil {
		return "", err
	}
	defer c.Close()
	fmt.Fprintf(c, "%d:transport %s,", len("transport ")+len(user), user)
	answer, err := bufio.NewReader(c).ReadString(',')
	_, value, ok := strings.Cut(answer, ":OK lmtp:inet:")
	if !ok {
		return "", errors.Join(errors.New("socketmap: "+answer), err)
	}
	return strings.NewReplacer("[", "", "]", "", ",", "").Replace(value), nil
}

func (s *pairSite) testClients(t *testing.T) {
	u, before := s.create(t, "u1")
	load := u.Start(t, s.traffic())
	load.Await(t)

	idlers := make([]idler, 20)
	var running sync.WaitGroup
	for n := range idlers {
		running.Go(func() {
			for again := true; again; {
				var err error
				if again, err = idlers[n].session(s.Addr(fmt.Sprint("f", 1+n%2), "imap"), u.Name); err != nil {
					t.Errorf("client %d: %v", n, err)
					return
				}
			}
		})
	}
	allIdle := func() error {
		for n := range idlers {
			if i := &idlers[n]; i.idling.Load() != i.reconnections.Load()+1 && !t.Failed() {
				return fmt.Errorf("client %d is not", n)
			}
		}
		return nil
	}
	pairAwait(t, "all clients are in IDLE", allIdle)

	copyAtClient, err := syncOnce(s.Addr("f2", "imap"), u)
	noError(t, cmp.Or(err, pairCheck(strings.Contains(copyAtClient, "SEARCH "), copyAtClient)))
	syncs := 0
	stopSync := pairLoop(t, 100*time.Millisecond, func() {
		state, err := syncOnce(s.Addr("f2", "imap"), u)
		if syncs++; err != nil || state != "" && state != copyAtClient {
			t.Errorf("a client would change its copy (%v):\n%s\nwas:\n%s", err, state, copyAtClient)
		}
	})

	if addr, err := s.transport(u.Name); addr != s.be1.Addr(cyrus.LMTPPort) {
		t.Errorf("the transport before the move: %q, %v", addr, err)
	}
	plan := s.startMove(t, u.Name)
	s.AwaitEqual(t)
	var queue []string // the MTA keeps each answer until the move is over
	stopMTA := pairLoop(t, 100*time.Millisecond, func() {
		addr, err := s.transport(u.Name)
		if queue = append(queue, addr); err != nil || addr == s.be1.Addr(cyrus.LMTPPort) {
			t.Errorf("the transport during the move: %q, %v", addr, err)
		}
	})
	done := s.finishMove(t, plan)
	stopMTA()
	load.Await(t)
	stopSync()

	pairAwait(t, "all clients are in IDLE again", allIdle)
	for n := range idlers {
		idlers[n].conn.Load().Raw("DONE\r\n")
		got := int(idlers[n].reconnections.Load())
		if got > 0 {
			t.Errorf("client %d reconnected %d times in %d attempts at the move", n, got, done.Attempts)
		}
	}
	running.Wait()
	load.Check(t, before, addresses(s.be2))

	var ids []string
	for n, addr := range queue {
		if addr == s.be2.Addr(cyrus.LMTPPort) {
			addr = s.be2.Addr(cyrus.TrustedLMTPPort) // this MTA has no login
		}
		ids = append(ids, fmt.Sprint("queued.", n))
		if reply, err := pairDeliver(addr, u.Name, ids[n]); reply.Code != 250 {
			t.Errorf("queued mail for %s: %v, %v", addr, reply, err)
		}
	}
	s.wantCopies(t, s.be2, u.Name, "INBOX", 1, ids...)
	t.Logf("20 clients stayed connected; %d syncs changed nothing; %d queued messages arrived; held for %.2f s", syncs, len(ids), done.HoldSeconds)
}

func (s *pairSite) testDeliveries(t *testing.T) {
	const interval = time.Second / 50
	u, before := s.create(t, "u2")
	load := u.Start(t, s.traffic())
	var mu sync.Mutex
	var accepted, deferred []string
	var longest time.Duration
	var reason string
	var sending sync.WaitGroup
	inFlight, n, began := make(chan struct{}, harness.Repeat(150, 1500)), 0, time.Now()
	stop := pairLoop(t, 0, func() {
		n++
		time.Sleep(time.Until(began.Add(time.Duration(n) * interval))) // a late message does not delay the next
		id, addr := fmt.Sprint("fast.", n), s.Addr(fmt.Sprint("f", 1+n%2), "lmtp")
		inFlight <- struct{}{}
		sending.Go(func() {
			defer func() { <-inFlight }()
			sent := time.Now()
			reply, err := pairDeliver(addr, u.Name, id)
			mu.Lock()
			defer mu.Unlock()
			switch longest = max(longest, time.Since(sent)); reply.Code / 100 {
			case 2:
				accepted = append(accepted, id)
			case 4:
				deferred, reason = append(deferred, id), reply.Text
			default:
				t.Errorf("%s: %v, %v", id, reply, err)
			}
		})
	})
	awaitMore := func() {
		count := func() int { mu.Lock(); defer mu.Unlock(); return len(accepted) }
		want := count() + harness.Repeat(1, 500)
		pairAwait(t, "mail is accepted", func() error { return pairCheck(count() >= want, count()) })
		load.Await(t)
	}
	awaitMore()
	done := s.finishMove(t, s.startMove(t, u.Name, "--now", "--by-day")) // on a slow host the inbox has grown large
	awaitMore()
	stop()
	rate := float64(n) / time.Since(began).Seconds()
	sending.Wait()
	load.Check(t, before, addresses(s.be2))
	s.wantCopies(t, s.be2, u.Name, "INBOX", 1, accepted...)
	s.wantCopies(t, s.be2, u.Name, "INBOX", 0, deferred...)
	t.Logf("%.1f messages a second: %d accepted, %d deferred %q, the slowest reply after %v; held for %.2f s",
		rate, len(accepted), len(deferred), reason, longest, done.HoldSeconds)
	if harness.IsLong() && (rate < 49 || longest > 30*time.Second) {
		t.Error("want 50 messages a second, each with a reply within 30 s")
	}
}

// lineSession is a POP3 or ManageSieve client.
type lineSession struct{ *textproto.Conn }

func dialLines(addr string) (lineSession, error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return lineSession{}, err
	}
	c.SetDeadline(time.Now().Add(pairPatience))
	return lineSession{textproto.NewConn(c)}, nil
}

var finalLine = regexp.MustCompile(`^(\+OK|-ERR|OK|NO|BYE)\b`)

// ask sends a command, unless it is empty, and returns the lines up to the status. That is "" if the connection ends first.
func (c lineSession) ask(command string) (status, lines string) {
	if command != "" {
		c.PrintfLine("%s", command)
	}
	for {
		line, err := c.ReadLine()
		if err != nil || finalLine.MatchString(line) {
			return line, lines
		}
		lines += line + "\n"
	}
}

// run sends commands until one fails, and returns how many succeeded. A failure must be temporary.
func (c lineSession) run(t *testing.T, commands ...string) int {
	for n, command := range commands {
		status, _ := c.ask(command)
		if strings.HasPrefix(strings.TrimPrefix(status, "+"), "OK") {
			continue
		}
		if status != "" && !strings.Contains(status, "[SYS/TEMP]") && !strings.Contains(status, "(TRYLATER)") {
			t.Errorf("%.40q: %s", command, status)
		}
		return n
	}
	return len(commands)
}

func (s *pairSite) testPOP3AndSieve(t *testing.T) {
	const user, pairs = "u3", 100
	s.as(t, s.be1, "cyrus", "CREATE user."+user)
	c, err := mailuser.User{Name: user}.Login(s.be1.Addr(cyrus.IMAPPort))
	noError(t, err)
	noError(t, mailuser.Fill(c, "INBOX", "pop.", 2*pairs+1, 300))
	c.Close()
	popLogin := []string{"", "USER " + user, "PASS labpass"}
	sieveLogin := []string{"", `AUTHENTICATE "PLAIN" "` + base64.StdEncoding.EncodeToString([]byte("\x00"+user+"\x00labpass")) + `"`}
	open := func(service string, commands []string) (lineSession, int) {
		c, err := dialLines(s.Addr("f1", service))
		if err != nil {
			t.Error(err)
			return c, -1
		}
		t.Cleanup(func() { c.Close() })
		return c, c.run(t, commands...)
	}
	// See testFirstSieveSession.
	first, _ := open("sieve", append(sieveLogin[:2:2], "LOGOUT"))
	first.Close()
	idlePOP, n := open("pop3", append(popLogin[:3:3], fmt.Sprint("DELE ", 2*pairs+1)))
	idleSieve, m := open("sieve", sieveLogin)
	noError(t, pairCheck(n == 4 && m == 2, "the idle sessions were refused"))

	var quits, unanswered, scripts int
	stopPOP := pairLoop(t, 150*time.Millisecond, func() {
		if quits+unanswered == pairs {
			return
		}
		c, n := open("pop3", append(popLogin[:3:3], "DELE 1", "DELE 2", "QUIT"))
		if c.Close(); n == 6 {
			quits++
		} else if n == 5 {
			unanswered++
		}
	})
	script := func(n int) string { return fmt.Sprintf("# %d\r\nkeep;\r\n", n) }
	stored := map[int]bool{}
	stopSieve := pairLoop(t, 100*time.Millisecond, func() {
		scripts++
		c, n := open("sieve", append(sieveLogin[:2:2], fmt.Sprintf("PUTSCRIPT \"s%d\" {%d+}\r\n%s", scripts, len(script(scripts)), script(scripts))))
		c.Close()
		stored[scripts] = n == 3
	})
	s.finishMove(t, s.startMove(t, user))
	stopPOP()
	stopSieve()

	for want, c := range map[string]lineSession{"-ERR [SYS/TEMP]": idlePOP, "BYE (TRYLATER)": idleSieve} {
		if status, _ := c.ask(""); !strings.HasPrefix(status, want) {
			t.Errorf("an idle session got %q, want %s", status, want)
		}
	}
	_, uids, _ := strings.Cut(s.as(t, s.be2, user, "EXAMINE INBOX", "UID SEARCH ALL"), "* SEARCH")
	left := len(strings.Fields(uids))
	if gone := 2*pairs + 1 - left; gone%2 != 0 || gone < 2*quits || gone > 2*(quits+unanswered) || quits == 0 {
		t.Errorf("%d messages are gone after %d sessions that deleted two, and %d without a response to QUIT", gone, quits, unanswered)
	}
	check, _ := open("sieve", sieveLogin)
	refused := 0
	for n, acknowledged := range stored {
		status, text := check.ask(fmt.Sprintf(`GETSCRIPT "s%d"`, n))
		if whole := strings.Contains(text, fmt.Sprintf("# %d\nkeep;\n", n)); !whole && (acknowledged || !strings.HasPrefix(status, "NO")) {
			t.Errorf("script %d (acknowledged: %v): %s %q", n, acknowledged, status, text)
		}
		if !acknowledged {
			refused++
		}
	}
	t.Logf("%d POP3 sessions deleted two messages, %d got no response to QUIT; %d scripts, %d refused temporarily", quits, unanswered, scripts, refused)
}

// The session that creates #sieve keeps it locked, which must block neither the plan nor the move.
func (s *pairSite) testFirstSieveSession(t *testing.T) {
	const user = "u7"
	s.as(t, s.be1, "cyrus", "CREATE user."+user)
	c, err := dialLines(s.Addr("f1", "sieve"))
	noError(t, err)
	defer c.Close()
	login := `AUTHENTICATE "PLAIN" "` + base64.StdEncoding.EncodeToString([]byte("\x00"+user+"\x00labpass")) + `"`
	noError(t, pairCheck(c.run(t, "", login, "LISTSCRIPTS") == 3, "the session was refused"))
	s.finishMove(t, s.startMove(t, user, "--now"))
	if status, _ := c.ask(""); !strings.HasPrefix(status, "BYE (TRYLATER)") {
		t.Errorf("the session got %q", status)
	}
}

func (s *pairSite) testPushes(t *testing.T) {
	u, before := s.create(t, "u4")
	load := u.Start(t, s.traffic())
	load.Await(t)
	var pushes atomic.Int32
	var stops []func()
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		stops = append(stops, pairLoop(t, 0, func() {
			// Cyrus: ctl_mboxlist.c gives up if XFER removes a mailbox whose moving mark it is about to clear.
			if out, err := n.Exec("ctl_mboxlist", "-m"); err != nil && !strings.Contains(out, "un-remote-flag") {
				t.Errorf("a push at %s: %v", n.Name, err)
			}
			pushes.Add(1)
		}))
	}
	var steps []string
	s.awaitMove(t, s.startMove(t, u.Name), "is done", func(m move.Status) bool {
		if !slices.Contains(steps, m.Step) {
			steps = append(steps, m.Step)
			s.wantNoConflicts(t)
		}
		return m.Step == move.StepDone
	})
	load.Await(t)
	for _, stop := range stops {
		stop()
	}
	s.wantNoConflicts(t)
	load.Check(t, before, addresses(s.be2))
	t.Logf("%d pushes without a pause; steps seen: %v", pushes.Load(), steps)
}

func (s *pairSite) testLostFrontend(t *testing.T) {
	u, before := s.create(t, "u5")
	other, otherBefore := s.create(t, "u6")
	load, otherLoad := u.Start(t, s.traffic()), other.Start(t, s.traffic())
	bystander, err := imapline.Login(s.Addr("f1", "imap"), other.Name, "labpass")
	noError(t, err)
	defer bystander.Close()
	_, err = bystander.OK("SELECT INBOX")
	noError(t, err)

	noError(t, s.Pause("f2"))
	plan := s.startMove(t, u.Name, "--now")
	m := s.awaitMove(t, plan, "names the frontend", func(m move.Status) bool { return strings.Contains(m.Error, "f2 did not confirm the hold") })
	load.Await(t) // the hold has ended
	s.awaitMove(t, plan, "holds again", func(now move.Status) bool { return now.Attempts > m.Attempts && now.Step == "holding" })
	noError(t, s.Kill("f2"))
	s.finishMove(t, plan)

	load.Await(t)
	load.Check(t, before, addresses(s.be2))
	if counts := otherLoad.Check(t, otherBefore, addresses(s.be1)); counts.Deferred > 0 {
		t.Errorf("%d messages of another user were deferred", counts.Deferred)
	}
	_, err = bystander.OK("NOOP")
	noError(t, err)
}
