//go:build cyrus

package moves

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/moves/move"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

// TestUnusualUsers moves what is odd, large or busy with murderctl, and counts what was lost or changed.
func TestUnusualUsers(t *testing.T) {
	t.Parallel()
	names := []string{"two words", "o'neil", "a+b"}[:harness.Repeat(1, 3)] // Cyrus: auth_unix.c forbids &
	s := startCopySite(t, false, append([]string{"deep", "big", "poster", "busy"}, names...)...)
	for _, name := range names {
		t.Run("named "+name, func(t *testing.T) { s.testName(t, name) })
	}
	t.Run("named q@x without virtual domains", s.testAtSign)
	t.Run("many folders", s.testManyFolders)
	t.Run("large folder", s.testLargeFolder)
	t.Run("quotas", s.testQuotas)
	t.Run("shared mailbox", s.testSharedReaders)
	t.Run("changing folders", s.testChurn)
	s.wantNoCrash(t)
}

func TestVirtualDomainUsers(t *testing.T) {
	t.Parallel()
	if cyrus.Require(t); !cyrus.AtLeast(t, 3, 4) {
		t.Skip("XFER of Cyrus 3.2 moves nothing in a virtual domain")
	}
	names := []string{"jane.doe@x.test", "q@x.test", "jane.doe"}[:harness.Repeat(1, 3)]
	s := startCopySite(t, true, names...)
	for _, name := range names {
		t.Run(name, func(t *testing.T) { s.testName(t, name) })
	}
	s.wantNoCrash(t)
}

func userSize() mailuser.Size {
	if harness.IsLong() {
		return mailuser.Standard
	}
	return mailuser.Small
}

// traffic is the standard load on a user of be1.
func (s *copySite) traffic() mailuser.Traffic {
	return mailuser.Traffic{Backend: s.be1.Addr(cyrus.IMAPPort), IMAP: s.cluster.Addr("f1", "imap"), LMTP: s.cluster.Addr("f1", "lmtp")}
}

// startMove runs "murderctl move ARGS --to be2" without waiting.
func (s *copySite) startMove(t *testing.T, args ...string) (plan move.PlanStatus, err error) {
	err = s.cluster.MurderctlJSON(t.Context(), "c1", &plan, slices.Concat([]string{"move"}, args, []string{"--to", s.be2.Server, "--yes", "--detach"})...)
	return plan, err
}

// awaitMove returns the plan's first move once the plan has finished, or the move has an error other than the expected ones.
func (s *copySite) awaitMove(t *testing.T, id uint32, stopAtError bool, expected ...string) move.Status {
	t.Helper()
	for deadline := time.Now().Add(time.Duration(harness.Repeat(3, 30)) * time.Minute); ; time.Sleep(250 * time.Millisecond) {
		out, err := s.cluster.Murderctl(t.Context(), "c1", "move", "status", fmt.Sprint(id), "-o", "json") // exit status 1 if it has failed
		var plan move.PlanStatus
		if json.Unmarshal(out, &plan) != nil || len(plan.Moves) == 0 || time.Now().After(deadline) {
			t.Fatalf("move status: %s, %v", out, err)
		}
		m := plan.Moves[0]
		isExpected := slices.ContainsFunc(expected, func(text string) bool { return strings.Contains(m.Error, text) })
		if plan.Finished() || stopAtError && m.Error != "" && !isExpected {
			return m
		}
	}
}

// move moves something to be2, at the first attempt.
func (s *copySite) move(t *testing.T, args ...string) move.Status {
	t.Helper()
	plan, err := s.startMove(t, args...)
	noError(t, err)
	m := s.awaitMove(t, plan.ID, true)
	if m.Step != move.StepDone {
		t.Fatalf("%+v", m)
	}
	return m
}

// moveUnderLoad moves a user and checks the four counts.
func (s *copySite) moveUnderLoad(t *testing.T, u mailuser.User, traffic mailuser.Traffic) move.Status {
	t.Helper()
	before := s.picture(t, u, s.be1)
	load := u.Start(t, traffic)
	load.Await(t)
	m := s.move(t, "user", u.Name)
	load.Await(t)
	load.Check(t, before, addresses(s.be2))
	return m
}

func (s *copySite) testName(t *testing.T, name string) {
	u, _ := s.create(t, name, userSize())
	traffic := s.traffic()
	if strings.ContainsAny(name, " +") { // no mail address of this user
		traffic.LMTP = ""
	}
	s.moveUnderLoad(t, u, traffic)
	if os.Getenv("MURDER_CYRUS_TARGET") != "" {
		out, err := s.cluster.Murderctl(t.Context(), "c1", "move", "user", name, "--to", s.be1.Server, "--yes")
		if text := fmt.Sprintf("%s%v", out, err); err == nil || !strings.Contains(text, "older") {
			t.Errorf("a move to the older release: %s", text)
		}
	}
}

// XFER cannot move such a user. Depending on the version it reports success or crashes.
func (s *copySite) testAtSign(t *testing.T) {
	const inbox = "user.q@x"
	s.run(t, s.be1, "cyrus", "CREATE "+inbox, "SETACL "+inbox+" cyrus lrswi")
	s.fill(t, s.be1, "cyrus", inbox, "q", 3)
	holder, other := s.be1, s.be2
	if _, err := s.startMove(t, "user", "q@x"); err == nil || !strings.Contains(err.Error(), "rename the user") {
		t.Errorf("the plan was not refused: %v", err)
	}
	record, err := s.cluster.Murderctl(t.Context(), "c1", "mailbox", "list", inbox, "--consistent")
	noError(t, err)
	if status := s.run(t, holder, "cyrus", "STATUS "+inbox+" (MESSAGES)"); !strings.Contains(status, "MESSAGES 3") || !strings.Contains(string(record), holder.Server) {
		t.Errorf("%s has %s, and the map %s", holder.Name, status, record)
	}
	if left := s.run(t, other, "cyrus", `LIST "" user.q*`); left != "" {
		t.Errorf("%s has %s", other.Name, left)
	}
}

func (s *copySite) testManyFolders(t *testing.T) {
	u, root := s.create(t, "deep", mailuser.Small)
	c := s.login(t, s.be1, u.Name)
	defer c.Close()
	name := ""
	for i := range harness.Repeat(16, 500) {
		if i%8 == 0 {
			name = "INBOX"
		}
		name += fmt.Sprint(".d", i)
		_, err := c.OK("CREATE %s", name)
		noError(t, err)
		noError(t, c.Append(name, mailuser.Message(name, 300)))
	}
	m := s.moveUnderLoad(t, u, s.traffic())
	if harness.IsLong() {
		back := s.open(t, s.be2, s.be1)
		copyAll(t, back, root)
		began := time.Now()
		noError(t, back.Xfer(t.Context(), root, mbox.Server(s.be1.Server)))
		t.Logf("held for %.1f s; an XFER with nothing to copy takes %.1f s", m.HoldSeconds, time.Since(began).Seconds())
	}
}

// Listing a large folder delays its writers, so by day it is not listed until an operator says so.
func (s *copySite) testLargeFolder(t *testing.T) {
	const folder = "INBOX.large"
	u := s.user("big")
	s.run(t, s.be1, "cyrus", "CREATE user.big")
	s.run(t, s.be1, u.Name, "CREATE "+folder)
	s.fill(t, s.be1, u.Name, folder, "big", harness.Repeat(160, 100_000))
	if !harness.IsLong() { // copies are cheaper
		s.run(t, s.be1, u.Name, append([]string{"SELECT " + folder}, slices.Repeat([]string{"COPY 1:* " + folder}, 5)...)...)
	}
	before, err := u.Mailbox(s.be1.Addr(cyrus.IMAPPort), folder, true)
	noError(t, err)
	traffic := s.traffic()
	traffic.Mailbox, traffic.LMTP = folder, ""

	load := u.Start(t, traffic)
	load.Await(t)
	plan, err := s.startMove(t, "user", u.Name)
	noError(t, err)
	m := s.awaitMove(t, plan.ID, true)
	if !strings.Contains(m.Error, "--by-day") || s.run(t, s.be2, "cyrus", `LIST "" user.big.large`) != "" {
		t.Fatalf("the large folder was not postponed: %+v", m)
	}
	load.Await(t)
	t.Logf("by day, the longest APPEND took %v", load.Check(t, before, addresses(s.be1)).LongestAppend)

	load = u.Start(t, traffic)
	_, err = s.cluster.Murderctl(t.Context(), "c1", "move", "retry", m.ID, "--by-day")
	noError(t, err)
	if m = s.awaitMove(t, plan.ID, false); m.Step != move.StepDone {
		t.Fatalf("%+v", m)
	}
	load.Await(t)
	t.Logf("during the copy it took %v; held for %.1f s", load.Check(t, before, addresses(s.be2)).LongestAppend, m.HoldSeconds)
}

func (s *copySite) testQuotas(t *testing.T) {
	for name, limits := range map[string]string{"over": "(STORAGE 10 MESSAGE 5)", "unlimited": "()"} {
		u, _ := s.create(t, name, mailuser.Small)
		s.run(t, s.be1, "cyrus", "SETQUOTA "+u.Inbox()+" "+limits)
		before := s.picture(t, u, s.be1)
		s.move(t, "user", name)
		s.wantPicture(t, u, s.be2, before) // without a load, so with the usage
	}
}

func (s *copySite) testSharedReaders(t *testing.T) {
	const name = "news"
	u, readers := s.user("poster"), harness.Repeat(4, 50)
	s.run(t, s.be1, "cyrus", "CREATE news", "SETACL news anyone lrsp", "SETACL news poster lrswipa", "CREATE user.poster")
	s.fill(t, s.be1, u.Name, name, name, readers)
	for i := range readers { // half of them are known only from the map, with their inboxes on either backend
		reader := fmt.Sprint("reader", i)
		if i%2 == 0 {
			s.run(t, s.be1, "cyrus", "SETACL news "+reader+" lrs")
		} else {
			s.run(t, []*cyrus.Node{s.be1, s.be2}[i/2%2], "cyrus", "CREATE user."+reader)
		}
		s.run(t, s.be1, reader, "SELECT news", fmt.Sprintf(`STORE %d +FLAGS (\Seen)`, i+1), "CLOSE")
	}
	before, err := u.Mailbox(s.be1.Addr(cyrus.IMAPPort), name, true)
	noError(t, err)
	traffic := s.traffic()
	traffic.Mailbox, traffic.Recipient = name, "+news"
	load := u.Start(t, traffic)
	load.Await(t)
	s.move(t, "mailbox", name)
	load.Await(t)
	load.Check(t, before, addresses(s.be2))
	for i := range readers {
		if got, err := u.Seen(s.be2.Addr(cyrus.IMAPPort), fmt.Sprint("reader", i), name); got != fmt.Sprint("* SEARCH ", i+1) {
			t.Errorf("reader%d has seen %q, %v", i, got, err)
		}
	}
	if left := s.run(t, s.be1, "cyrus", `LIST "" (news murder-moving*)`); left != "" {
		t.Errorf("the source has %s", left)
	}
}

// churn creates, renames, expunges in and deletes folders through a frontend until ctx ends. Each step comes a few turns after
// the one before, so that a round has time to copy the state between them. It returns how many messages each name must have,
// or -1 if it must be gone. A name whose last command was not acknowledged is left out.
func churn(ctx context.Context, addr, user string) map[string]int {
	want := map[string]int{}
	var c *imapline.Conn
	run := func(commands ...string) bool {
		var err error
		if c == nil {
			if c, err = imapline.Login(addr, user, "labpass"); err != nil {
				return false
			}
		}
		for _, command := range commands {
			if _, err := c.OK("%s", command); err != nil {
				c.Close()
				c = nil
				return false
			}
		}
		return true
	}
	step := func(name string, has int, then map[string]int, commands ...string) {
		if n, known := want[name]; has == 0 || known && n == has {
			if delete(want, name); run(commands...) {
				maps.Copy(want, then)
			}
		}
	}
	created := func(i int) string { return fmt.Sprint("INBOX.churn-created", i) }
	renamed := func(i int) string { return fmt.Sprint("INBOX.churn-renamed", i) }
	for i := 0; ctx.Err() == nil || i < 10; i++ {
		name := created(i)
		m := mailuser.Message(name, 300)
		add := fmt.Sprintf("APPEND %s {%d+}\r\n%s", name, len(m), m)
		step(name, 0, map[string]int{name: 2}, "CREATE "+name, add, add)
		step(created(i-2), 2, map[string]int{created(i - 2): -1, renamed(i - 2): 2}, "RENAME "+created(i-2)+" "+renamed(i-2))
		name = renamed(i - 4)
		step(name, 2, map[string]int{name: 1}, "SELECT "+name, `STORE 1 +FLAGS (\Deleted)`, "CLOSE")
		if name = renamed(i - 6); i%2 == 0 {
			step(name, 1, map[string]int{name: -1}, "DELETE "+name)
		}
		time.Sleep(150 * time.Millisecond)
	}
	run("LOGOUT")
	return want
}

func (s *copySite) testChurn(t *testing.T) {
	u, _ := s.create(t, "busy", userSize())
	before := s.picture(t, u, s.be1)
	load := u.Start(t, s.traffic())
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	result := make(chan map[string]int, 1)
	go func() { result <- churn(ctx, s.cluster.Addr("f1", "imap"), u.Name) }()
	load.Await(t)
	plan, err := s.startMove(t, "user", u.Name, "--rate", fmt.Sprint(harness.Repeat(50, 2000), "kB/s"))
	noError(t, err)
	// Cyrus reserves each new name before it activates it. A move that finds such a record waits.
	m := s.awaitMove(t, plan.ID, true, "that is being created or moved")
	if m.Step != move.StepDone {
		t.Fatalf("%+v", m)
	}
	load.Await(t)
	stop()
	want, c := <-result, s.login(t, s.be2, u.Name)
	defer c.Close()
	for name, count := range want {
		r, err := c.Do("STATUS %s (MESSAGES)", name)
		noError(t, err)
		if count < 0 && r.Status != "NO" || count >= 0 && !strings.Contains(strings.Join(r.Lines, ""), fmt.Sprintf("(MESSAGES %d)", count)) {
			t.Errorf("%s should have %d messages: %+v", name, count, r)
		}
	}
	t.Logf("checked %d names; held for %.1f s", len(want), m.HoldSeconds)

	counts, err := load.Count(s.be2.Addr(cyrus.IMAPPort))
	noError(t, err)
	differences := slices.DeleteFunc(mailuser.Differences(before, s.picture(t, u, s.be2), true), func(d string) bool { return strings.Contains(d, "churn-") })
	if faults := slices.Concat(counts.Lost, counts.Bounced, counts.Gone, differences); len(faults) > 0 || len(want) == 0 {
		t.Errorf("%d names; %q", len(want), faults)
	}
}
