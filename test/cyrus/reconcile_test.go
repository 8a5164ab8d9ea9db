//go:build cyrus

package cyrus

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/cluster/mailboxes/reconcile"
	"murder/internal/mbox"
	"murder/mupdate"
	"murder/test/kit/harness"
)

// withRounds are the flags that undo the harness's default of no automatic rounds.
var withRounds = []string{"--set", "reconcile.every=1h"}

// round compares the map with a backend now.
func (m *murder) round(t testing.TB, n *Node) reconcile.Report {
	t.Helper()
	client, err := m.ours(t).Admin("c1")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	r, err := reconcile.Run.Call(t.Context(), client, reconcile.RoundRequest{Server: n.Server})
	if err != nil || r.Error+r.Skipped != "" {
		t.Fatalf("round at %s: %s, %v", n.Name, r.Summary(), err)
	}
	return r
}

// awaitComplete waits until every backend has been compared with a new or restored map.
func (m *murder) awaitComplete(t testing.TB) {
	t.Helper()
	// Rounds fail until Cyrus runs, and their retry delay doubles. So the next can be as far away as Cyrus took to start.
	eventuallyWithin(t, 2*time.Minute, func() error {
		metrics, err := m.ours(t).Metrics(t.Context(), "f1")
		if incomplete, ok := metrics["murder_map_incomplete"]; err == nil && (!ok || incomplete != 0) {
			err = fmt.Errorf("murder_map_incomplete is %v (exported: %t)", incomplete, ok)
		}
		return err
	})
}

// bounces waits until mail for a user is refused permanently.
func (m *murder) bounces(t testing.TB, user string) {
	t.Helper()
	eventually(t, func() error {
		if r := m.deliver(t, user, "unknown"); r.Code != 550 {
			return fmt.Errorf("mail for %s: %s, want 550", user, r)
		}
		return nil
	})
}

// putScript gives a user a Sieve script, which Cyrus 3.6 and later keep in the mailbox #sieve.
func putScript(t *testing.T, n *Node, user string) {
	t.Helper()
	conn, err := net.Dial("tcp", n.Addr(SievePort))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience))
	plain := base64.StdEncoding.EncodeToString([]byte("\x00" + user + "\x00" + n.rig.Password()))
	in := bufio.NewScanner(conn)
	for _, command := range []string{"", `AUTHENTICATE "PLAIN" "` + plain + "\"\r\n", "PUTSCRIPT \"s\" {5+}\r\nkeep;\r\n"} {
		fmt.Fprint(conn, command)
		for in.Scan() && !strings.HasPrefix(in.Text(), "OK") && !strings.HasPrefix(in.Text(), "NO") {
		}
		if !strings.HasPrefix(in.Text(), "OK") {
			t.Fatalf("%q: %q, %v", command, in.Text(), in.Err())
		}
	}
}

// An emptied map is rebuilt equal to a pushed one, with no command on a backend, and mail waits until it is complete. The
// coordinators are not told of the virtual domains.
func TestEmptiedMapIsRebuilt(t *testing.T) {
	t.Parallel()
	for _, sep := range []string{".", "/"} {
		t.Run(map[string]string{".": "dot", "/": "slash"}[sep], func(t *testing.T) {
			t.Parallel()
			m := newMurder(t, Options{Unix: sep == "/", NoPush: true, Conf: map[string][]string{"": {"virtdomains: userid", "defaultdomain: rig.test"}}}, withRounds...)
			be1, be2 := m.Node("be1"), m.Node("be2")
			m.awaitComplete(t)
			empty := filepath.Join(t.TempDir(), "empty.backup")
			if out, err := m.cluster.Murderctl(t.Context(), "c1", "backup", "save", empty); err != nil {
				t.Fatalf("%v: %s", err, out)
			}

			admin := signOn(t, be1, m.Admin())
			name := func(s string) string { return strings.ReplaceAll(s, "|", sep) }
			names := []string{"user|u1", "user|u1|a b", "user|u1|a-b", "user|u1|a|deep|er", "user|u1|Entw&APw-rfe", "user|u1|R&-D", "user|u1|(x) [y] 'z'",
				"user|u1|NIL", "user|u1|INBOX", "user|u1|star*", "user|u1|gone", "user|u1@alpha.test", "user|u1|sub@alpha.test", "user|u1|gone@alpha.test",
				"office", "office|" + strings.Repeat("long", 100), "office@alpha.test", "user|cyrus"}
			if sep == "/" {
				names = append(names, "user/jane.doe", "user/jane.doe/v1.2", "user/j.d@alpha.test", "user/j.d/v1.2@alpha.test")
			}
			for _, n := range names {
				ok(t, admin, "CREATE %q", name(n))
			}
			ok(t, admin, "CREATE %q second", name("user|u3"))
			ok(t, admin, `SETACL %q "group:staff" lrs`, name("user|u1|a b"))
			ok(t, admin, `SETACL %q "-u2" w`, name("user|u1|a b"))
			ok(t, admin, `DELETEACL office anyone`)
			m.remove(t, admin, name("user|u1|gone"))
			m.remove(t, admin, name("user|u1|gone@alpha.test"))
			ok(t, signOn(t, be1, "u1"), "CREATE %q", map[string]string{".": "INBOX.", "/": ""}[sep]+"me@home")
			putScript(t, be1, "u1")
			ok(t, signOn(t, be2, m.Admin()), "CREATE %q", name("user|u2"))
			m.push(t, be1)
			pushed := m.rows(t, m.nodes[0], "")
			if len(pushed) < len(names)+3 {
				t.Fatalf("the map has only %v", pushed)
			}
			if r := m.round(t, be1); !strings.HasSuffix(r.Summary(), "no difference") {
				t.Errorf("after a push: %s", r.Summary())
			}

			be2.Kill()
			if out, err := m.cluster.Murderctl(t.Context(), "f1", "backup", "restore", empty, "--yes"); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			m.waits(t, "u2")
			m.round(t, be1)
			eventually(t, func() error { // the frontend may have tried be1 before it started
				if r := m.deliver(t, "u1", "rebuilt"); r.Code != 250 {
					return fmt.Errorf("mail for u1: %s", r)
				}
				return nil
			})
			m.waits(t, "u2")
			m.waits(t, "unknown")
			if err := be2.Start(); err != nil {
				t.Fatal(err)
			}
			m.bounces(t, "unknown")
			rebuilt := m.rows(t, m.nodes[0], "")
			if !maps.Equal(rebuilt, pushed) {
				for name, row := range pushed {
					if rebuilt[name] != row {
						t.Errorf("pushed %+v, rebuilt %+v", row, rebuilt[name])
					}
				}
				t.Errorf("%d records were pushed, %d rebuilt", len(pushed), len(rebuilt))
			}

			// Discarding a copy of u2 leaves u2 of another domain alone.
			admin = signOn(t, be1, m.Admin())
			for _, command := range []string{"LOCALCREATE user|u2", "CREATE user|u2@alpha.test", "CREATE user|u2|sub@alpha.test"} {
				ok(t, admin, "%s", name(command))
			}
			var report reconcile.DiscardReport
			if err := m.ctl(&report, "mailbox", "delete-copy", "user.u2", "--at", be1.Server, "--yes"); err != nil || len(report.Copies) != 1 {
				t.Errorf("discard: %+v, %v", report, err)
			}
			m.round(t, be1)
			m.lives(t, "alpha.test!user.u2.sub", be1)
		})
	}
}

// Rounds while users create, share, rename and delete folders write nothing. Nor do those at an empty backend.
func TestRoundsWriteNothing(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{}, withRounds...)
	be1, be2 := m.Node("be1"), m.Node("be2")
	m.awaitComplete(t)
	var users sync.WaitGroup
	for _, user := range []string{"u1", "u2"} {
		ok(t, signOn(t, be1, m.Admin()), "CREATE user.%s", user)
		c := signOn(t, be1, user)
		users.Go(func() {
			for i := range harness.Repeat(25, 125) {
				for _, command := range []string{"CREATE INBOX.a#", "SETACL INBOX.a# u3 lrs", "RENAME INBOX.a# INBOX.b#", "DELETE INBOX.b#"} {
					if _, err := c.OK("%s", strings.ReplaceAll(command, "#", fmt.Sprint(i))); err != nil {
						t.Error(err)
						return
					}
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { users.Wait(); close(done) }()
	defer func() { <-done }()
	for rounds, busy := 0, true; busy || rounds < 10; rounds++ {
		select {
		case <-done:
			busy = false
		default:
		}
		m.round(t, be1)
	}
	leader, err := m.cluster.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if r := m.round(t, be2); r.Summary() != "0 mailboxes compared with the map: no difference" || r.Worker == leader {
		t.Errorf("at the empty backend, by %s while %s leads: %s", r.Worker, leader, r.Summary())
	}
	metrics, err := m.cluster.Metrics(t.Context(), leader)
	if err != nil {
		t.Fatal(err)
	}
	counters := 0
	for name, value := range metrics {
		if strings.HasPrefix(name, "murder_reconcile_repairs_total") || strings.HasPrefix(name, "murder_mailboxes_missing") {
			if counters++; value != 0 {
				t.Errorf("%s is %v", name, value)
			}
		}
	}
	if counters == 0 {
		t.Error("the leader counts no repairs")
	}
	m.push(t, be1) // renames leave records without a partition, which the final comparison would report
}

// What only the backend knows reaches the map, and a user who is really deleted is soon unknown.
func TestRoundRepairs(t *testing.T) {
	t.Parallel()
	s := newSite(t, Options{NoPush: true}, false, true)
	acl := s.lives(t, "user.u2", s.be1).ACL
	s.mupdate("ACTIVATE", "user.u2", s.be1.Server+"!default", "anyone\tlrs\t")
	s.murderctl(true, "mailbox", "remove-record", "user.u3.work", "--yes")
	// This comes last: a round that is under way and removes it must also see the others, because no further one follows.
	s.mupdate("ACTIVATE", "user.u1.ghost", s.be1.Server+"!default", "u1\tlrs\t")
	u1 := s.login(t, "u1")
	eventually(t, func() error { // at the first denial the frontend only reports it, and a round follows the look
		if r := refused(t, u1, "SELECT INBOX.ghost"); strings.Contains(r.Text, "UNAVAILABLE") {
			return fmt.Errorf("the frontend does not reach the backend yet: %s", r.Text)
		}
		return nil
	})
	eventually(t, func() error {
		rows := s.rows(t, s.nodes[0], "")
		if _, ghost := rows["user.u1.ghost"]; ghost || rows["user.u2"].ACL != acl || rows["user.u3.work"].Location != s.be1.Server+"!default" {
			return fmt.Errorf("the map has %v", rows)
		}
		return nil
	})
	s.murderctl(true, "mailbox", "remove-record", "user.u3.work", "--yes")
	out, _ := s.cluster.Murderctl(t.Context(), "f1", "backend", "check", s.be1.Server) // the rig's backends have other problems
	if !strings.Contains(string(out), "6 mailboxes compared with the map: 1 added") {
		t.Errorf("backend check:\n%s", out)
	}
	s.admin(s.be2, "SETACL user.u4 cyrus lrswipkxtecda", "DELETE user.u4")
	s.bounces(t, "u4")
	inStep(t, s.be1)
}

// More differences than a round holds in memory are repaired in parts, with the result that one part would have.
func TestRoundRepairsInParts(t *testing.T) {
	t.Parallel()
	const lost = 10_005 // the last part alone would be within the brake's limit
	m := newMurder(t, Options{})
	be1 := m.Node("be1")
	ok(t, signOn(t, be1, m.Admin()), "CREATE user.u1")
	c, err := mupdate.Dial(t.Context(), mupdate.ClientConfig{Addresses: m.nodes[:1], SASL: mupdate.Password(m.Admin(), m.Password())})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	writes := make([]mbox.Write, lost)
	for i := range writes {
		writes[i] = mbox.Write{Kind: mbox.Activate, Name: mbox.Name(fmt.Sprint("user.gone.folder", i)), Location: mbox.At(mbox.Server(be1.Server), "default"), ACL: "gone\tlr\t"}
	}
	for batch := range slices.Chunk(writes, 1000) {
		errs, err := c.Batch(t.Context(), batch)
		if err := errors.Join(append(errs, err)...); err != nil {
			t.Fatal(err)
		}
	}
	if r := m.round(t, be1); r.Missing != lost || r.Removed != 0 || r.Mailboxes != 1 {
		t.Errorf("want %d missing and none removed: %s", lost, r.Summary())
	}
	m.forget(t, be1)
}

// resolve shows both copies, and discard deletes one only if no message is lost.
func TestResolveAndDiscard(t *testing.T) {
	t.Parallel()
	s := newSite(t, Options{NoPush: true}, false, true)
	run := func(succeeds bool, want string, args ...string) {
		t.Helper()
		out, err := s.cluster.Murderctl(t.Context(), "c1", append([]string{"mailbox"}, args...)...)
		if said := fmt.Sprintf("%s %v", out, err); (err == nil) != succeeds || !strings.Contains(said, want) {
			t.Fatalf("mailbox %q: want %q in %s", args, want, said)
		}
	}
	// be1 gets its copies of u1 and u2 back after they have moved. That of u2 has a message that be2 has since lost.
	old := s.snapshot(s.be1, AllData)
	s.admin(s.be1, "XFER user.u1 "+s.be2.Server, "XFER user.u2 "+s.be2.Server)
	s.mail("u1")
	u2 := s.login(t, "u2")
	ok(t, u2, "SELECT INBOX.work")
	ok(t, u2, `STORE 1 +FLAGS (\Deleted)`)
	ok(t, u2, "EXPUNGE")
	s.reboot(s.be1, func() error { return s.be1.MountUnnoticed(old) })
	if r := s.round(t, s.be1); r.Stale.Count != 4 || r.Conflicts != 0 {
		t.Fatalf("%s, want 4 stale", r.Summary())
	}
	if _, err := s.session(t, s.nodes[0]).Do("ACTIVATE", "user.u1", s.be1.Server+"!default", "u1\tlrs\t"); err == nil {
		t.Fatal("be1 got user.u1")
	}
	run(false, "user.u1 at "+s.be2.Server+": 4 messages, last arrival 2", "resolve", "user.u1", "--holder", s.be1.Server)
	run(false, "user.u1 at "+s.be1.Server+": 3 messages, last arrival 2", "resolve", "--against", s.be1.Server, "--holder", s.be2.Server)

	run(false, "the mailbox itself", "delete-copy", "user.u1", "--at", s.be2.Server, "--force", "--yes")
	run(false, "1 of the 3 messages in user.u2.work were found only at", "delete-copy", "user.u2", "--at", s.be1.Server, "--yes")
	run(false, "2 mailboxes with 6 messages", "delete-copy", "user.u1", "--at", s.be1.Server)
	holds(t, s.be1, "u1", 3)
	run(true, "user.u1.work", "delete-copy", "user.u1", "--at", s.be1.Server, "--yes")
	s.be2.Kill()
	run(false, "cannot be asked", "delete-copy", "user.u2", "--at", s.be1.Server, "--yes")
	s.must(s.be2.Start())
	run(true, "user.u2.work", "delete-copy", "user.u2", "--at", s.be1.Server, "--force", "--yes")
	s.diagnosis()
	inStep(t, s.be1)
	holds(t, s.be2, "u1", 4)

	// Under a second name the same machine seems to have copies.
	name := s.be1.Server
	s.newServername()
	s.reboot(s.be1, func() error { return s.be1.Rename(name) })
	run(false, "are the same server", "delete-copy", "user.u3", "--at", name, "--force", "--yes")
}
