//go:build cyrus

package moves

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/moves/drain"
	"murder/cluster/moves/move"
	"murder/fsm"
	"murder/test/cyrus"
	"murder/test/kit/dialogue"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// be3 is the replica of be2, to which users move from be1.
func TestMoveToAReplicatedBackend(t *testing.T) {
	t.Parallel()
	s := startDeletionSite(t)
	s.logFor(t, s.be2, s.be3)
	s.declareAsync(t, s.be2.Server, s.be3.Server)

	// The move waits for the replica, and the registry for the move.
	first := s.user(t, s.be1, "work")
	plan := s.begin(t, 1, first.Name)
	s.awaitFinding(t, "waiting for a replica: "+s.be3.Server+", the replica of "+s.be2.Server+", still lacks "+first.Root())
	s.wantAt(t, first, 0)
	s.refused(t, "has unfinished moves", "backend", "remove", s.be2.Server, "--yes")
	s.refused(t, "move pause "+plan, "backend", "rename", s.be1.Server, "be9.rig.test", "--yes")
	stopFeed := s.feed(t, s.be2, s.be3)
	s.await(t, plan, move.PlanDone)
	s.wantMessages(t, s.be3, first.Root()+".work", 3)
	until(t, "the cleanup", func() bool { return s.plan(plan).Leftovers == 0 })
	s.wantFiles(t, s.be1, first, 0)

	// An aborted move's copy leaves the replica too.
	aborted := s.user(t, s.be1)
	// Only the worker sends this, during the hold; the leader also talks to these backends.
	s.at(t, aborted, moment{link: fromCluster, text: "DEPTH infinity"}, func() { s.control(t, move.Abort, aborted) })
	s.await(t, s.begin(t, 1, aborted.Name), move.PlanAborted)
	s.wantNothingAt(t, 1, aborted.Name)
	s.wantNothingAt(t, 2, aborted.Name)

	// The target dies when the source has given the next user up.
	earlier, caught := s.user(t, s.be1, "work"), s.user(t, s.be1, "work")
	cleanUp := s.moveAndPause(t, earlier, 1)
	tr := s.at(t, caught, moment{link: fromPeer, text: "MUPDATEPUSH", late: true}, func() { stopFeed(); s.be2.Kill() })
	plan = s.begin(t, 1, caught.Name)
	tr.await(t)
	s.failOver(t, s.be2)
	s.await(t, plan, move.PlanDone)
	s.wantAt(t, caught, 2)
	s.wantMessages(t, s.be3, caught.Root()+".work", 3)
	if reply, err := pairDeliver(s.cluster.Addr("f1", "lmtp"), caught.Name, "after"); err != nil || reply.Code != 250 {
		t.Errorf("%smail after the failover: %v, %v", safety.If(reply.Code/100 == 5), reply, err)
	}

	wantText(t, cleanUp(), "has failed over since the move")
	s.wantFiles(t, s.be1, earlier, 6)
	s.awaitFinding(t, "for "+earlier.Name+", old files stay on "+s.be1.Server)
	s.ctl(t, "undo", earlier.Name, "--yes", "--detach")
	s.await(t, planID(s.plan(earlier.Name)), move.PlanDone)
	s.wantAt(t, earlier, 0)
	s.wantMessages(t, s.be1, earlier.Root()+".work", 3)
}

// be3 is the replica of be1, from which users move to be2.
func TestMoveFromAReplicatedBackend(t *testing.T) {
	t.Parallel()
	// The backends share a MUPDATE identity, so the replica deletes the records of a user who leaves, and a spot check restores them.
	s := startDeletionSite(t, "reconcile.every=1h")
	s.logFor(t, s.be1, s.be3)
	s.declareAsync(t, s.be1.Server, s.be3.Server)
	stopFeed := s.feed(t, s.be1, s.be3)

	// A moved shared mailbox leaves the replica, where it would stop replication once its name is used again.
	left := s.user(t, s.be1)
	s.admin(t, s.be1, "CREATE news", "SETACL news anyone lrswipx")
	s.fill(t, s.be1, left, "news", "news", 2)
	until(t, "replication", func() bool { return s.has(t, s.be3, "news", 2) })
	s.ctl(t, "mailbox", "news", "--to", "be2", "--yes", "--detach")
	s.await(t, planID(s.plan("news")), move.PlanDone)
	s.wantMessages(t, s.be2, "news", 2)
	s.awaitCleanup(t, "news")
	if list := s.admin(t, s.be3, `LIST "" (*news* *murder-moving*)`); list != "" {
		t.Errorf("the replica keeps %s", list)
	}
	s.await(t, s.begin(t, 1, left.Name), move.PlanDone)
	s.awaitCleanup(t, left.Name) // or its empty folders could stay on the replica when replication stops

	// The source dies in a drain. One user's copy has mail that the replica lacks.
	late, safe, stays := s.user(t, s.be1), s.user(t, s.be1, "work"), s.user(t, s.be1)
	c := must[*imapline.Conn](t)(s.be1.IMAP("cyrus"))
	defer c.Close()
	for _, u := range []mailuser.User{late, safe} { // creates #sieve, as the move would when nothing is replicated any more
		must[imapline.Reply](t)(c.Do("SYNCAPPLY UNSIEVE %%(USERID %s FILENAME no/such.script)", u.Name))
	}
	until(t, "replication", func() bool {
		return len(s.names(t, 2, left.Name)) == 0 && len(s.names(t, 2, "#sieve")) == 2 &&
			!slices.ContainsFunc([]string{late.Root(), safe.Root(), safe.Root() + ".work", stays.Root()}, func(name string) bool { return !s.has(t, s.be3, name, 3) })
	})
	stopFeed()
	s.fill(t, s.be1, late, "INBOX", "late", 1)
	var copied sync.Map
	var count atomic.Int32
	died := make(chan struct{})
	s.listen(t, func(kind link, l dialogue.Line) dialogue.Fate { // each worker stops at its first command after the copy
		if strings.Contains(l.Text, stays.Root()) { // the leader compares all mailboxes with the stalled replica, at any time
			return dialogue.Pass
		}
		for _, u := range []mailuser.User{late, safe} {
			if kind == fromCluster && l.Client && strings.Contains(l.Text, "SYNCGET MAILBOXES") && strings.Contains(l.Text, u.Root()) && s.messageFiles(t, "be2", u) >= 4 {
				if _, seen := copied.LoadOrStore(u.Name, true); !seen && count.Add(1) == 2 {
					s.be1.Kill()
					close(died)
				}
				<-died
			}
		}
		return dialogue.Pass
	})
	plan := s.begin(t, 1, late.Name, safe.Name)
	until(t, "both copies", func() bool { return count.Load() == 2 })
	<-died
	s.listener.Store(nil)
	s.failOver(t, s.be1)
	p := s.await(t, plan, move.PlanFailed)
	if p.Done != 1 || p.Moves[0].Name != late.Name {
		t.Fatalf("after the failover: %+v", p)
	}
	s.wantAt(t, safe, 1)
	s.wantMessages(t, s.be2, safe.Root()+".work", 3)
	wantText(t, p.Moves[0].Error, "1 of the 4 messages")
	wantNoDestructiveAdvice(t, p.Moves[0].Error)
	s.ctl(t, "abort", plan)
	s.await(t, plan, move.PlanAborted, move.PlanDone)
	s.wantMessages(t, s.be2, late.Root(), 4)

	// With the late mail on the successor, a later move accepts the copy that the aborted one has left.
	s.fill(t, s.be3, late, "INBOX", "late", 1)
	s.await(t, s.begin(t, 1, late.Name), move.PlanDone)
	s.wantMessages(t, s.be2, late.Root(), 4)

	// The old server's log may still have the deletion of a user who left it.
	s.awaitRecord(t, s.be2, left.Root())
	s.refused(t, "--sync-log-cleared", "move", "undo", left.Name, "--yes")
	s.ctl(t, "undo", left.Name, "--yes", "--detach", "--sync-log-cleared")
	s.await(t, planID(s.plan(left.Name)), move.PlanDone)
	s.wantAt(t, left, 2)

	// The old server is removed, is still fenced when it is added again, and runs with its sync_client.
	s.run(t, "backend", "remove", s.be1.Server, "--yes")
	s.run(t, "backend", "add", s.be1.Server)
	discard := []string{"mailbox", "delete-copy", stays.Root(), "--at", s.be1.Server, "--yes"}
	s.refused(t, "fenced", discard...)
	s.run(t, "backend", "return", s.be1.Server, "--yes", "--detach")
	until(t, "the return", func() bool {
		return strings.Contains(s.run(t, "backend", "replica", "list", "-o", "json"), `"returned"`)
	})
	noError(t, s.be1.Start())
	s.run(t, "backend", "return", s.be1.Server, "--yes")
	s.fill(t, s.be3, stays, "INBOX", "after", 1)
	noError(t, os.RemoveAll(filepath.Join(s.be1.Dir(), "conf", "sync")))
	stopFeed = s.feed(t, s.be1, s.be3)
	s.refused(t, "still replicates", discard...)
	stopFeed()
	s.run(t, discard...)
	s.replay(s.be1)
	s.wantNothingAt(t, 0, stays.Name)
	s.wantMessages(t, s.be3, stays.Root(), 4)
}

// be1 has a sync log for be2, and no sync_client runs.
func TestMoveToAFormerReplica(t *testing.T) {
	t.Parallel()
	s := startDeletionSite(t)
	s.logFor(t, s.be1, s.be2)
	u := s.user(t, s.be1, "work")
	s.replay(s.be1)

	// Undeclared, the copy is the only sign of replication.
	plan := s.begin(t, 1, u.Name, "--discard-copy")
	failure := s.await(t, plan, move.PlanFailed).Moves[0].Error
	wantText(t, failure, s.be1.Server+" may replicate to "+s.be2.Server)
	wantNoDestructiveAdvice(t, failure)
	s.refused(t, "has unfinished moves", "backend", "replica", "set", s.be1.Server, "--on", s.be2.Server)
	s.ctl(t, "abort", plan)
	s.await(t, plan, move.PlanAborted)

	// They replicate to each other, so the copy looks like a conflict.
	s.logFor(t, s.be2, s.be1)
	discard := []string{"mailbox", "delete-copy", u.Root(), "--at", s.be2.Server, "--yes"}
	s.refused(t, "discard the whole user", "mailbox", "delete-copy", u.Root()+".work", "--at", s.be2.Server, "--yes")
	stopFeed := s.feed(t, s.be2, s.be1)
	s.refused(t, "still replicates", discard...)
	stopFeed()
	s.run(t, discard...)
	s.replay(s.be2)
	s.wantNothingAt(t, 1, u.Name)
	s.wantMessages(t, s.be1, u.Root()+".work", 3)
	s.refused(t, "--sync-log-cleared", "move", "user", u.Name, "--to", "be2", "--yes") // the sign outlasts the copy

	// Declared, the pair is remembered.
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	wantText(t, s.run(t, "backend", "replica", "remove", s.be1.Server, "--yes", "-o", "json"), "delete the sync directory")
	s.run(t, "backend", "uncordon", s.be2.Server)
	s.refused(t, "has been the replica of", "move", "user", u.Name, "--to", "be2", "--yes")

	// The operator's word is wrong, and sync_client runs.
	stopFeed = s.feed(t, s.be1, s.be2)
	plan = s.begin(t, 1, u.Name, "--sync-log-cleared")
	wantText(t, s.await(t, plan, move.PlanFailed).Moves[0].Error, "still replicates")
	stopFeed()
	s.ctl(t, "retry", plan, "--discard-copy")
	s.await(t, plan, move.PlanDone)
	s.wantMessages(t, s.be2, u.Root()+".work", 3)
}

func TestCleanup(t *testing.T) {
	t.Parallel()
	s := startDeletionSite(t)
	s.configure(t, s.be1, "mailbox_legacy_dirs: yes")
	legacy := s.user(t, s.be1, "a", "b")
	s.configure(t, s.be1, "mailbox_legacy_dirs: no")
	if cyrus.AtLeast(t, 3, 8) || !cyrus.AtLeast(t, 3, 6) {
		t.Log("this Cyrus leaves no files, so there is nothing to clean up")
	} else {
		t.Run("folders are renamed and purged", func(t *testing.T) {
			for _, u := range []mailuser.User{legacy, s.user(t, s.be1, "a", "b")} {
				cleanUp := s.moveAndPause(t, u, 1)
				s.wantFiles(t, s.be1, u, 9)
				s.as(t, s.be2, u.Name, "RENAME INBOX.a INBOX.c", "DELETE INBOX.b")
				must[string](t)(s.be2.Exec("cyr_expire", "-D", "0s"))
				if failure := cleanUp(); failure != "" {
					t.Error(failure)
				}
				s.wantFiles(t, s.be1, u, 0)
				s.wantNothingAt(t, 0, u.Name)
				s.wantMessages(t, s.be2, u.Root()+".c", 3)
				if state := s.admin(t, s.be2, "SYNCGET MAILBOXES ("+u.Root()+")"); strings.Contains(state, "/vendor/murder/") {
					t.Errorf("the note stays: %s", state)
				}
			}
		})
		t.Run("the user is deleted", s.testUserDeleted)
		t.Run("it is interrupted, and then refused", s.testCleanupInterrupted)
	}
	t.Run("the target adds a folder", func(t *testing.T) {
		u := s.user(t, s.be1)
		s.at(t, u, moment{step: fsm.MoveHolding}, func() {
			s.admin(t, s.be2, "CREATE "+u.Root()+".parent")
			s.control(t, move.Abort, u)
		})
		s.await(t, s.begin(t, 1, u.Name), move.PlanAborted)
		s.wantAt(t, u, 0)
		s.wantNothingAt(t, 1, u.Name)
	})
	t.Run("a stale copy outlives its user", s.testStaleCopyOfDeletedUser)
	t.Run("opposing drains", s.testOpposingDrains)
	if cyrus.AtLeast(t, 3, 6) && !cyrus.AtLeast(t, 3, 8) {
		t.Run("the files are shared", s.testSharedFiles)
	}
	if cyrus.AtLeast(t, 3, 6) {
		t.Run("a duplicate arises", s.testDuplicateDuringMove)
	}
	t.Run("an XFER is interrupted", s.testQuotaAfterInterruption)
	t.Run("the target dies in a probe", func(t *testing.T) {
		u := s.user(t, s.be1)
		s.listen(t, func(kind link, l dialogue.Line) dialogue.Fate {
			if kind == fromPeer && strings.Contains(l.Text, "MUPDATEPUSH") && s.be3.Running() {
				s.be3.Kill()
			}
			return dialogue.Pass
		})
		s.begin(t, 2, u.Name)
		until(t, "the failure", func() bool { return s.status(u.Name).Error != "" })
		until(t, "the removal of the record", func() bool { return s.run(t, "mailbox", "list", "-o", "plain", "*murder-probe*") == "" })
	})
}

func (s deletionSite) testUserDeleted(t *testing.T) {
	for _, purge := range []bool{false, true} {
		u := s.user(t, s.be1, "work")
		cleanUp := s.moveAndPause(t, u, 1)
		s.admin(t, s.be2, "SETACL "+u.Root()+" cyrus x", "DELETE "+u.Root())
		if !purge {
			if failure := cleanUp(); failure != "" {
				t.Error(failure)
			}
			s.wantFiles(t, s.be1, u, 0)
			continue
		}
		must[string](t)(s.be2.Exec("cyr_expire", "-D", "0s"))
		wantText(t, cleanUp(), "purged")
		s.awaitFinding(t, "for "+u.Name+", old files stay on "+s.be1.Server)
	}
}

// A crash has left the empty folders with which the cleanup reaches the old files. They go only if the target has the mail.
func (s deletionSite) testCleanupInterrupted(t *testing.T) {
	interrupt := func() (u mailuser.User, cleanUp func() string) {
		u = s.user(t, s.be1, "work")
		cleanUp = s.moveAndPause(t, u, 1)
		for _, name := range []string{u.Root(), u.Root() + ".work"} {
			id := regexp.MustCompile(`UNIQUEID (\S+)`).FindStringSubmatch(s.admin(t, s.be2, "SYNCGET MAILBOXES ("+name+")"))[1]
			s.admin(t, s.be1, fmt.Sprintf("SYNCAPPLY LOCAL_MAILBOX %%(UNIQUEID %s MBOXNAME %s PARTITION default ACL \"murder-wipe\tl\t\" UIDVALIDITY 1 LAST_UID 0 "+
				`HIGHESTMODSEQ 1 SYNC_CRC 0 SYNC_CRC_ANNOT 0 RECENTUID 0 RECENTTIME 0 LAST_APPENDDATE 0 POP3_LAST_LOGIN 0 OPTIONS "" RECORD ())`, id, name))
		}
		return u, cleanUp
	}
	u, cleanUp := interrupt()
	s.admin(t, s.be2, "RENAME "+u.Root()+" user.renamed")
	wantText(t, cleanUp(), "renamed")
	s.wantNothingAt(t, 0, u.Name)
	s.wantFiles(t, s.be1, u, 0)
	s.wantMessages(t, s.be2, "user.renamed.work", 3)

	u, cleanUp = interrupt()
	s.admin(t, s.be2, "SETACL "+u.Root()+" cyrus x", "DELETE "+u.Root())
	must[string](t)(s.be2.Exec("cyr_expire", "-D", "0s"))
	wantText(t, cleanUp(), "leave any empty folders")
	s.pushAndReconcile(t, s.be1)
	if records := s.run(t, "mailbox", "list", "--consistent", "-o", "plain", "--server", s.be1.Server, u.Root()+"*"); records != "" {
		t.Errorf(safety.Violation+"the empty folders have entered the map: %s", records)
	}
	s.refused(t, "interrupted cleanup", "mailbox", "delete-copy", u.Root(), "--at", s.be1.Server, "--yes")
	s.wantFiles(t, s.be1, u, 6)

	u, cleanUp = interrupt()
	s.admin(t, s.be2, "SYNCAPPLY LOCAL_UNMAILBOX "+u.Root()+".work", "SYNCAPPLY LOCAL_UNMAILBOX "+u.Root()) // as a restore would
	wantText(t, cleanUp(), "set back")
	s.wantFiles(t, s.be1, u, 6)
}

func (s deletionSite) testStaleCopyOfDeletedUser(t *testing.T) {
	u := s.user(t, s.be1)
	if failure := s.moveAndPause(t, u, 1)(); failure != "" {
		t.Fatal(failure)
	}
	s.admin(t, s.be1, "LOCALCREATE "+u.Root()) // as a restore would
	s.admin(t, s.be2, "SETACL "+u.Root()+" cyrus x", "DELETE "+u.Root())
	records := func() string { return s.run(t, "mailbox", "list", "--consistent", "-o", "plain", u.Root()) }
	s.pushAndReconcile(t, s.be1)
	if got := records(); got != "" {
		t.Errorf(safety.Violation+"the deleted user is back: %s", got)
	}
	s.admin(t, s.be1, "SETACL "+u.Root()+" cyrus lrx") // the manual's way to get it back
	wantText(t, records(), s.be1.Server)
}

// Release 0.3.0 could make Cyrus give two folders one unique ID, and so one directory.
func (s deletionSite) testSharedFiles(t *testing.T) {
	u, other := s.user(t, s.be1), s.user(t, s.be1)
	id := " (MAILBOXID " + strings.Repeat("t", 24) + ")"
	s.admin(t, s.be1, "CREATE "+u.Root()+".own"+id)
	cleanUp := s.moveAndPause(t, u, 1)
	s.admin(t, s.be1, "CREATE "+other.Root()+".twin"+id)
	s.fill(t, s.be1, other, "INBOX.twin", "twin", 2)
	wantText(t, cleanUp(), other.Root()+".twin on "+s.be1.Server+" uses the files of "+u.Root()+".own")
	s.wantMessages(t, s.be1, other.Root()+".twin", 2)

	s.admin(t, s.be2, "LOCALCREATE "+other.Root()+id)
	_, err := s.cluster.Murderctl(t.Context(), "c1", "mailbox", "delete-copy", other.Root(), "--at", s.be2.Server, "--force", "--yes")
	wantText(t, fmt.Sprint(err), "same unique ID as "+u.Root()+".own")
}

// The duplicate arises after the move has made its copy.
func (s deletionSite) testDuplicateDuringMove(t *testing.T) {
	u, other := s.user(t, s.be1), s.user(t, s.be1)
	id := " (MAILBOXID " + strings.Repeat("u", 24) + ")"
	s.admin(t, s.be1, "CREATE "+u.Root()+".own"+id)
	tr := s.at(t, u, moment{step: fsm.MoveHolding}, func() { s.control(t, move.Pause, u) })
	plan := s.begin(t, 1, u.Name)
	tr.await(t)
	until(t, "the pause", func() bool { return s.plan(plan).Running == 0 })
	s.admin(t, s.be1, "CREATE "+other.Root()+".twin"+id)
	s.fill(t, s.be1, other, "INBOX.twin", "twin", 2)
	s.ctl(t, "resume", plan)
	wantText(t, s.await(t, plan, move.PlanFailed).Moves[0].Error, "same unique ID")
	s.wantAt(t, u, 0)
	s.wantMessages(t, s.be1, other.Root()+".twin", 2)
}

// XFER has overwritten the target's quota root above the user when the source dies, so the next attempt cannot read it there.
func (s deletionSite) testQuotaAfterInterruption(t *testing.T) {
	s.await(t, s.begin(t, 1, s.user(t, s.be1).Name), move.PlanDone) // so that the route's probe is over
	s.admin(t, s.be1, "SYNCAPPLY QUOTA %(ROOT user STORAGE 100000)")
	s.admin(t, s.be2, "SYNCAPPLY QUOTA %(ROOT user STORAGE 500000)")
	u := s.user(t, s.be1)
	tr := s.at(t, u, moment{link: fromPeer, text: "SYNCGET USER", nth: 2, late: true}, s.be1.Kill)
	plan := s.begin(t, 1, u.Name)
	tr.await(t)
	wantText(t, s.admin(t, s.be2, "SYNCGET QUOTA user"), "STORAGE 100000")
	noError(t, s.be1.Start())
	s.await(t, plan, move.PlanDone)
	wantText(t, s.admin(t, s.be2, "SYNCGET QUOTA user"), "STORAGE 500000")
}

// Both plans are made before either starts.
func (s deletionSite) testOpposingDrains(t *testing.T) {
	s.user(t, s.be2)
	client := must[*admin.Client](t)(s.cluster.Admin("c1"))
	defer client.Close()
	var starts []drain.Start
	for i := range 2 {
		q := drain.Query{Goal: drain.Drain, Server: s.servers[i], To: []string{s.servers[1-i]}}
		q.Window = time.Now().Add(6*time.Hour).Format("15:04-") + time.Now().Add(7*time.Hour).Format("15:04")
		starts = append(starts, drain.Start{Query: q, Fingerprint: must[drain.Preview](t)(drain.Plan.Call(t.Context(), client, q)).Fingerprint})
	}
	first := must[move.PlanStatus](t)(drain.Apply.Call(t.Context(), client, starts[0]))
	_, err := drain.Apply.Call(t.Context(), client, starts[1])
	wantText(t, fmt.Sprint(err), s.be1.Server+" cannot receive users")
	s.ctl(t, "abort", planID(first))
	s.await(t, planID(first), move.PlanAborted)
	s.run(t, "backend", "uncordon", s.be1.Server)
	must[drain.Preview](t)(drain.Plan.Call(t.Context(), client, starts[0].Query)) // the refused drain has left be2 open
}

// Cyrus 3.2 allows a folder without a parent, which a newer target would create and register as its own.
func TestMoveWithoutParentFromRelease32(t *testing.T) {
	t.Parallel()
	s := startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1, Moves: true},
		cyrus.Options{Users: []string{"kim"}, Releases: map[string]cyrus.Release{"be1": cyrus.Release32}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.as(t, s.be1, "kim", "CREATE INBOX.old.2019.may")
	returnSite{s}.put(t, s.be1, "kim", "INBOX.old.2019.may", "early")
	s.ctl(t, "move", "user", "kim", "--to", "be2", "--yes", "--now")
	s.wantCopies(t, s.be2, "kim", "INBOX.old.2019.may", 1, "early")
	if left := s.ctl(t, "mailbox", "list", "--server", s.be1.Server, "--consistent", "-o", "plain"); left != "" {
		t.Errorf("the map still has on be1:\n%s", left)
	}
}

// With a shared MUPDATE identity, the replica of a move's source deletes the user's new records. No round restores them here.
func TestReplicaDeletesAMovedUserWithoutReconciliation(t *testing.T) {
	t.Parallel()
	s := startDeletionSite(t, "reconcile.every=0s")
	s.logFor(t, s.be1, s.be3)
	s.declareAsync(t, s.be1.Server, s.be3.Server)
	stopFeed := s.feed(t, s.be1, s.be3)
	u := s.user(t, s.be1, "work")
	until(t, "replication", func() bool { return s.has(t, s.be3, u.Root()+".work", 3) })
	stopFeed()
	s.admin(t, s.be1, "XFER "+u.Root()+" "+s.be2.Server)
	s.replay(s.be1)
	s.wantNothingAt(t, 2, u.Name)
	list := s.run(t, "mailbox", "list", "--server", s.be2.Server, "--consistent", "-o", "plain")
	wantText(t, list, u.Root()+"\t")
	wantText(t, list, u.Root()+".work\t")

	must[string](t)(s.be2.Exec("ctl_mboxlist", "-m"))
	if list := s.run(t, "mailbox", "list", "--consistent", "-o", "plain"); strings.Contains(list, "\tmissing\t") {
		t.Errorf("after the holder's push:\n%s", list)
	}
	s.wantAt(t, u, 1)
}

// The replica's deletion comes after the switch, and the move stays open, as it does while it waits for the target's replica.
func TestReplicaDeletesAUserWhoseMoveIsOpen(t *testing.T) {
	t.Parallel()
	s := startDeletionSite(t, "reconcile.every=1h")
	s.logFor(t, s.be1, s.be3)
	s.declareAsync(t, s.be1.Server, s.be3.Server)
	u := s.user(t, s.be1, "work")
	s.replay(s.be1)
	s.wantMessages(t, s.be3, u.Root()+".work", 3)

	stalled, resume := context.WithCancel(t.Context())
	defer resume()
	tr := s.at(t, u, moment{link: fromCluster, text: "SYNCGET META", late: true}, func() { <-stalled.Done() })
	plan := s.begin(t, 1, u.Name)
	until(t, "the check after the switch", tr.fired.Load)

	s.admin(t, s.be3, "SYNCAPPLY UNUSER "+u.Name) // as be1's sync_client would
	wantText(t, s.run(t, "mailbox", "history", u.Root()), "unbound-delete")
	s.awaitRecord(t, s.be2, u.Root())
	s.awaitRecord(t, s.be2, u.Root()+".work")
	wantText(t, s.status(u.Name).Step, fsm.MoveChecking)

	resume()
	s.await(t, plan, move.PlanDone)
	s.wantAt(t, u, 1)
}
