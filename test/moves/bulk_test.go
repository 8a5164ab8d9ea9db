//go:build cyrus

package moves

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/safety"
)

const bulkMessages = 800

func TestBulkWork(t *testing.T) {
	t.Parallel()
	s := startBulkSite(t)
	s.as(t, s.other, "cyrus", "CREATE across", "SETACL across jane lrswite")
	s.as(t, s.be1, "jane", "CREATE INBOX.within")

	for source, n := range map[string]*cyrus.Node{"INBOX.within": s.be1, "across": s.other} {
		s.fill(t, n, "jane", source, bulkMessages)
		s.as(t, n, "jane", "SELECT "+source, `STORE 3,90:110,400 +FLAGS (\Deleted)`, "CLOSE")
		for _, quota := range []string{"STORAGE 2000", "MESSAGE 700"} {
			t.Run("over quota "+quota+" "+source, func(t *testing.T) { s.testCopyOverQuota(t, n, source, quota) })
		}
		t.Run("COPY "+source, func(t *testing.T) { s.wantInParts(t, n, source, "COPY", "20:*,1:10") })
		t.Run("MOVE "+source, func(t *testing.T) { s.wantInParts(t, n, source, "UID MOVE", "2:500,505:*") })
	}
	t.Run("MOVE over quota", func(t *testing.T) {
		s.fill(t, s.be1, "jane", "INBOX", bulkMessages)
		s.as(t, s.be1, "cyrus", "SETQUOTA user.jane (STORAGE 1)")
		s.wantInParts(t, s.be1, "INBOX", "MOVE", "1:*")
		s.as(t, s.be1, "cyrus", "SETQUOTA user.jane (STORAGE 1000000)")
	})
	t.Run("client leaves", func(t *testing.T) { s.wantCopyToFinish(t, func(c *imapline.Conn) { c.Close() }) })
	t.Run("frontend stops", func(t *testing.T) {
		s.wantCopyToFinish(t, func(*imapline.Conn) { noError(t, s.Stop("f1")) })
		noError(t, s.StartAll([]string{"f1"}))
	})
	_ = t.Run("user moves in", s.testMoveWaitsForTheReplica) && t.Run("first copy", s.testFirstCopy) && t.Run("slow replica", s.testSlowReplica)
}

func (s bulkSite) newTarget(t *testing.T) string {
	name := "INBOX." + regexp.MustCompile(`\W`).ReplaceAllString(t.Name(), "_")
	s.as(t, s.be1, "jane", "CREATE "+name)
	return name
}

// subjects returns those of some messages, in their order.
func (s bulkSite) subjects(t *testing.T, n *cyrus.Node, mailbox, fetch string) []string {
	text := s.as(t, n, "jane", "EXAMINE "+mailbox, fetch+" BODY.PEEK[HEADER.FIELDS (SUBJECT)]")
	return regexp.MustCompile(`Subject: \S+`).FindAllString(text, -1)
}

// wantInParts checks a large command's COPYUID against the source and the replica.
func (s bulkSite) wantInParts(t *testing.T, n *cyrus.Node, source, verb, set string) {
	target, fetch := s.newTarget(t), verb[:len(verb)-len("COPY")]+"FETCH "+set
	want, total := s.subjects(t, n, source, fetch), s.statusItem(t, n, "jane", source, "MESSAGES")
	uids := regexp.MustCompile(`UID \d+`).FindAllString(s.as(t, n, "jane", "EXAMINE "+source, fetch+" UID"), -1)
	writes := modeSite{s.relaySite}.writes(t, "replicated")

	lines, result := longCommand(t, s.selectAsJane(t, source), verb+" "+set+" "+target)
	all := strings.Join(append(lines, result), "\n")
	beforeExpunges, _, _ := strings.Cut(all, " EXPUNGE")
	code := regexp.MustCompile(`\[COPYUID (\d+) (\S+) (\S+)\]`).FindStringSubmatch(beforeExpunges)
	if !strings.HasPrefix(result, "OK") || code == nil || strings.Count(all, "COPYUID") != 1 {
		t.Fatalf("%s, after %.300s", result, all)
	}

	if got := s.subjects(t, s.be2, target, "UID FETCH "+code[3]); len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf(safety.Violation+"the replica has %d of %d messages, or others", len(got), len(want))
	}
	if !slices.Equal(expandUIDs(code[2]), uids) || code[1] != fmt.Sprint(s.statusItem(t, s.be1, "jane", target, "UIDVALIDITY")) {
		t.Errorf("%s is wrong", code[0])
	}
	if parts := (modeSite{s.relaySite}).writes(t, "replicated") - writes; parts < 2 {
		t.Errorf("%v parts", parts)
	}

	removed := len(want) * strings.Count(verb, "MOVE")
	s.wantMessages(t, n, "jane", source, total-removed)
	if got := strings.Count(all, " EXPUNGE"); got != removed {
		t.Errorf("%d EXPUNGE responses, want %d", got, removed)
	}
}

func expandUIDs(set string) (uids []string) {
	for part := range strings.SplitSeq(set, ",") {
		var first, last int
		fmt.Sscanf(part, "%d:%d", &first, &last)
		for uid := first; uid <= max(first, last); uid++ {
			uids = append(uids, fmt.Sprint("UID ", uid))
		}
	}
	return uids
}

func (s bulkSite) wantMessages(t *testing.T, n *cyrus.Node, user, mailbox string, want int) {
	t.Helper()
	if got := s.statusItem(t, n, user, mailbox, "MESSAGES"); got != want {
		t.Errorf("%s%s on %s has %d messages, want %d", safety.If(got < want), mailbox, n.Name, got, want)
	}
}

func (s bulkSite) setQuota(t *testing.T, folder, quota string) {
	s.as(t, s.be1, "cyrus", "SETQUOTA "+strings.Replace(folder, "INBOX", "user.jane", 1)+" ("+quota+")")
}

func (s bulkSite) testCopyOverQuota(t *testing.T, n *cyrus.Node, source, quota string) {
	target, total := s.newTarget(t), s.statusItem(t, n, "jane", source, "MESSAGES")
	s.setQuota(t, target, quota)
	s.wantRefusedCopy(t, source, target, "NO [OVERQUOTA]")
	s.wantMessages(t, n, "jane", source, total)
}

// wantRefusedCopy checks that no copy was ever visible, and that the session still works.
func (s bulkSite) wantRefusedCopy(t *testing.T, source, target, want string) {
	before := s.statusItem(t, s.be1, "jane", target, "UIDNEXT")
	c := s.selectAsJane(t, source)
	lines, result := longCommand(t, c, "COPY 1:* "+target)
	wantText(t, result, want)

	if n := s.statusItem(t, s.be1, "jane", target, "UIDNEXT") - before; n != 0 {
		t.Errorf("%d copies were visible", n)
	}
	if all := strings.Join(lines, "\n"); strings.Contains(all, "* QUOTA") {
		t.Errorf("the client got %.300s", all)
	}
	must[imapline.Reply](t)(c.OK("COPY 1 %s", target))
}

// wantCopyToFinish disturbs a COPY after its first part.
func (s bulkSite) wantCopyToFinish(t *testing.T, disturb func(*imapline.Conn)) {
	folder := s.newTarget(t)
	s.fill(t, s.be1, "jane", folder, bulkMessages)
	c := s.selectAsJane(t, folder)
	must[string](t)(c.Send("COPY 1:* %s", folder))
	wantText(t, must[string](t)(c.Line(bulkPatience)), "EXISTS")
	disturb(c)

	until(t, "the COPY has finished", func() bool { return s.statusItem(t, s.be1, "jane", folder, "MESSAGES") == 2*bulkMessages })
}

func (s bulkSite) testMoveWaitsForTheReplica(t *testing.T) {
	s.moveIn(t, s.createUsers(t, s.other, "empty", 1)[0]) // the first move also tests the route
	s.as(t, s.other, "cyrus", "CREATE user.kim", "SETACL user.kim cyrus lr")
	s.fill(t, s.other, "kim", "INBOX", bulkMessages)
	s.as(t, s.other, "kim", "SELECT INBOX", "STORE 5,700 +FLAGS (late)")
	s.awaitReplicated(t)

	s.signalSyncClient(t, syscall.SIGSTOP)
	s.startMoveIn(t, "kim")
	until(t, "the move waits", func() bool {
		out, _ := s.Murderctl(t.Context(), s.at, "move", "status", "kim", "-o", "json")
		return strings.Contains(string(out), "waiting for a replica")
	})
	if n := s.statusItem(t, s.be1, "cyrus", "user.kim", "MESSAGES"); n == 0 || n > bulkMessages/2 {
		t.Errorf("%d messages were copied without the replica, want one part", n)
	}

	s.as(t, s.other, "kim", "SELECT INBOX", "STORE 6 +FLAGS (late)")
	s.signalSyncClient(t, syscall.SIGCONT)
	s.awaitMoved(t, "kim")
	s.wantMessages(t, s.be2, "kim", "INBOX", bulkMessages)
	s.awaitProtected(t)
	wantText(t, s.as(t, s.be2, "kim", "EXAMINE INBOX", "SEARCH KEYWORD late"), "SEARCH 5 6 700")
}

// Deliveries do not wait for a pair that is out.
func (s bulkSite) testFirstCopy(t *testing.T) {
	const count = 2500
	noError(t, s.be2.Stop())
	s.restartBackend(t, strings.Replace(s.imapdConf, "sync_log: yes", "sync_log: no", 1))
	s.fill(t, s.be1, "a0", "INBOX", count)
	noError(t, s.be2.Start())
	s.restartBackend(t, s.imapdConf)

	s.awaitProtected(t)
	s.wantMessages(t, s.be2, "a0", "INBOX", count)
	wantText(t, s.ctl(t, "events", "--kind", "backend", "-o", "json"), "is not protected: its replica lacks many messages")
}

func (s bulkSite) testSlowReplica(t *testing.T) {
	s.limitLink(t, 250_000)
	m := s.startMTA(t)
	stop := m.feed(100_000)
	s.wantDoctor(t, "replication from be1.rig.test is slow")
	until(t, "the pair's mail is deferred", func() bool { return m.deferrals("pair") > 0 })
	stop()

	if n := m.deferrals("other"); n > 0 {
		t.Errorf("%d messages for the other backend were deferred", n)
	}
}
