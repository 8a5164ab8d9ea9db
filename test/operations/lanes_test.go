//go:build cyrus

package operations

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
	"murder/test/kit/seed"
)

const (
	inLanes   = "replicating in lanes"
	laneLimit = 90 * time.Second
)

// laneSite is a pair with the mode require, whose feeder runs.
type laneSite struct {
	*benchSite
	t                *testing.T
	backend, replica *cyrus.Node
}

func TestLanes(t *testing.T) {
	p := &realPlatform{bin: programs(t)}
	defer reserveHosts(t)()
	b := &benchSite{realPlatform: p, site: &site{config: config{"hosts": "agents"}, platform: p, began: time.Now(), commandLimit: finalLimit}}
	defer b.close()
	b.guard(t, func() { b.start(0); b.addUsers(busyClients) })

	for _, c := range []struct {
		name string
		run  func(laneSite)
	}{
		{"links", laneSite.keepsHardLinks}, {"refused", laneSite.holdsUpOnlyOneUser}, {"unwritable-log", laneSite.confirmsNothingUnlogged},
		{"updates", laneSite.closesSessionsAmongUpdates}, {"pop3", laneSite.closesPOP3DuringExpiry},
		{"locked", laneSite.confirmsNothingPostponed}, {"renames", laneSite.followsRenames}, {"kills", laneSite.survivesKills},
		{"backlog", laneSite.slowsDownAnImport}, {"several", laneSite.holdsUpOnlyStalledUsers},
	} {
		passed := t.Run(c.name, func(t *testing.T) {
			s := laneSite{b, t, b.ours.backend, b.ours.replica}
			b.guard(t, func() { s.awaitLanes(); c.run(s); s.awaitEqual() })
		})
		if !passed { // the site may be broken
			return
		}
	}

	aborted := func(line string) bool {
		return strings.Contains(line, "csync") && strings.Contains(line, "terminated abnormally")
	}
	if slices.ContainsFunc(b.ours.replica.Log(), aborted) {
		t.Error("a sync_server has aborted")
	}
}

func (s laneSite) await(what string, done func() bool) {
	if !await(laneLimit, done) {
		fail(stopped, "waiting until "+what)
	}
}

func (s laneSite) awaitLanes() {
	s.await("the feeder runs", func() bool {
		lines := strings.Split(strings.TrimSpace(s.backend.SyncWatchLog()), "\n")
		return strings.Contains(lines[len(lines)-1], inLanes)
	})
	s.awaitProtected(&server{Name: s.backend.Name, Server: s.backend.Server})
}

func (s laneSite) session(n *cyrus.Node) *imapline.Conn {
	c, err := n.IMAP("cyrus")
	must(err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

func (s laneSite) user(i int) *imapline.Conn {
	c, err := s.login(s.frontend("imap"), s.ours.user(i))
	must(err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

func runAll(c *imapline.Conn, commands ...string) {
	for _, command := range commands {
		_, err := c.OK("%s", command)
		must(err)
	}
}

// send returns the message's ID, and whether all recipients have accepted it.
func (s laneSite) send(recipients ...string) (id string, accepted bool) {
	mta := s.openLMTP()
	defer mta.Close()
	id = fmt.Sprint("lane", benchSerial.Add(1))
	replies, err := mta.Deliver(receivedField(id, time.Now())+mailuser.Message(id, 6000), recipients...)
	must(err)

	accepted = true
	for _, reply := range replies {
		accepted = accepted && reply.Code == 250
	}
	return id, accepted
}

func (s laneSite) directory(n *cyrus.Node, mailbox string) string {
	out, err := n.Exec("mbpath", mailbox)
	must(err)
	return strings.TrimSpace(out)
}

// files returns the inodes of a message's files below a directory. It asks no Cyrus process, which could wait for a lock.
func files(dir, id string) (inodes []uint64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // a folder may have been removed
		if text, _ := os.ReadFile(path); messageFile.MatchString(path) && strings.Contains(string(text), "<"+id+"@") {
			info, err := os.Stat(path)
			must(err)
			inodes = append(inodes, info.Sys().(*syscall.Stat_t).Ino)
		}
		return nil
	})
	return inodes
}

func (s laneSite) onReplica(id string) []uint64 { return files(s.replica.Dir()+"/spool/uuid", id) }

// picture has each mailbox's identity and counters.
func picture(c *imapline.Conn) string {
	r, err := c.OK(`LIST "" * RETURN (STATUS (MESSAGES UIDNEXT UIDVALIDITY HIGHESTMODSEQ))`)
	must(err)
	return strings.Join(slices.DeleteFunc(r.Lines, func(l string) bool { return !strings.HasPrefix(l, "* STATUS") || strings.Contains(l, "DELETED") }), "\n")
}

func (s laneSite) awaitEqual() {
	backend, replica := s.session(s.backend), s.session(s.replica)
	if !await(laneLimit, func() bool { return picture(backend) == picture(replica) }) {
		fail(stopped, fmt.Sprintf("the servers differ:\n%s\n\n%s", picture(backend), picture(replica)))
	}
}

func (s laneSite) keepsHardLinks() {
	var recipients []string
	for i := range 12 {
		recipients = append(recipients, s.ours.user(i))
	}
	id, accepted := s.send(recipients...)
	runAll(s.user(0), "CREATE INBOX.copies", "SELECT INBOX", "COPY * INBOX.copies")

	if inodes := s.onReplica(id); !accepted || len(inodes) != 13 || len(slices.Compact(inodes)) != 1 {
		s.t.Errorf("accepted: %v; the replica has the files %v", accepted, s.onReplica(id))
	}
}

func (s laneSite) holdsUpOnlyOneUser() {
	broken, filer, other := s.ours.user(1), s.ours.user(2), s.ours.user(3)
	runAll(s.user(1), "CREATE INBOX.box", "SETACL INBOX.box "+filer+" lrsp")
	script := fmt.Sprintf(`require "fileinto"; fileinto "user.%s.box"; keep;`, broken)
	_, err := mailuser.User{Name: filer}.Sieve(s.frontend("sieve"), fmt.Sprintf("PUTSCRIPT \"s\" {%d+}\r\n%s", len(script), script), `SETACTIVE "s"`)
	must(err)
	if id, accepted := s.send(filer); !accepted || len(s.onReplica(id)) != 2 {
		s.t.Fatalf("%s: accepted: %v, with %d of 2 copies on the replica", safety.Violation, accepted, len(s.onReplica(id)))
	}

	dir := s.directory(s.replica, "user."+broken+".box")
	setMode(dir, 0o500)
	if _, accepted := s.send(filer); accepted {
		s.t.Error(safety.Violation, "a delivery was acknowledged although the replica refuses one of its copies")
	}
	s.await("doctor names the user", func() bool {
		if id, accepted := s.send(other); !accepted || len(s.onReplica(id)) != 1 {
			fail(stopped, "another user's mail is held up")
		}
		out, _, _ := s.site.murderctl("doctor")
		return strings.Contains(out, fmt.Sprintf("No later change of user %q", broken))
	})

	setMode(dir, 0o700)
	_, err = mailuser.User{Name: filer}.Sieve(s.frontend("sieve"), `SETACTIVE ""`)
	must(err)
	s.await("the user gets mail again", func() bool { _, accepted := s.send(broken); return accepted })
}

// No other user's change shows that the replica works.
func (s laneSite) holdsUpOnlyStalledUsers() {
	var stalled, dirs []string
	for i := 13; i < 19; i++ {
		stalled, dirs = append(stalled, s.ours.user(i)), append(dirs, s.directory(s.replica, "user."+s.ours.user(i)))
	}
	for _, dir := range dirs {
		setMode(dir, 0o500)
	}

	if _, accepted := s.send(stalled...); accepted {
		s.t.Error(safety.Violation, "a delivery was acknowledged although the replica refuses it")
	}
	if id, accepted := s.send(s.ours.user(3)); !accepted || len(s.onReplica(id)) != 1 {
		s.t.Error("another user's mail is held up")
	}

	for _, dir := range dirs {
		setMode(dir, 0o700)
	}
	s.await("the users get mail again", func() bool { _, accepted := s.send(stalled...); return accepted })
}

func (s laneSite) confirmsNothingUnlogged() {
	log := s.backend.Dir() + "/conf/sync/log"
	setMode(log, 0o440)
	defer setMode(log, 0o640)

	must(s.user(4).Append("INBOX", mailuser.Message("unlogged", 100)))
	if len(s.onReplica("unlogged")) != 1 {
		s.t.Error(safety.Violation, "an APPEND was acknowledged without its copy")
	}
	if id, accepted := s.send(s.ours.user(5)); accepted && len(s.onReplica(id)) == 0 {
		s.t.Error(safety.Violation, "a delivery was acknowledged without its copy")
	}
}

// sync_client reports success for a user whom it cannot lock (sync_support.c, sync_lock and do_mailboxes).
func (s laneSite) confirmsNothingPostponed() {
	user := s.ours.user(8)
	if _, accepted := s.send(user); !accepted {
		s.t.Fatal("the first delivery has failed")
	}

	var locks []string
	must(filepath.WalkDir(s.backend.Dir()+"/run/lock", func(path string, _ fs.DirEntry, err error) error {
		if strings.Contains(path, "*S*") && strings.HasSuffix(path, user+".lock") {
			locks = append(locks, path)
			setMode(path, 0)
		}
		return err
	}))
	if _, accepted := s.send(user); accepted {
		s.t.Errorf("%s: a delivery was acknowledged although sync_client cannot open %q", safety.Violation, locks)
	}

	for _, path := range locks {
		setMode(path, 0o600)
	}
	s.await("the user gets mail again", func() bool { _, accepted := s.send(user); return accepted })
}

// load runs clients while during does, and fails if a step has taken as long as a barrier may.
func (s laneSite) load(clients int, step func(client int) func(), during func(steps func() int64)) {
	var steps atomic.Int64
	ctx, stop := context.WithCancel(context.Background())
	all, ctx := errgroup.WithContext(ctx)
	for client := range clients {
		next := step(client)
		all.Go(func() (err error) {
			defer func() {
				if f := recover(); f != nil {
					err = fmt.Errorf("client %d: %v", client, f)
				}
			}()
			for ; ctx.Err() == nil; steps.Add(1) {
				next()
			}
			return nil
		})
	}

	defer func() { stop(); must(all.Wait()) }()
	during(func() int64 {
		must(context.Cause(ctx))
		return steps.Load()
	})
}

func (s laneSite) followsRenames() {
	const clients, folders = 4, 3
	admin, err := s.login(s.frontend("imap"), "cyrus")
	must(err)
	defer admin.Close()

	var names []string
	for _, root := range []string{"user." + s.ours.user(6), "user." + s.ours.user(7), "team"} {
		if root == "team" {
			runAll(s.session(s.backend), "CREATE team default")
		}
		runAll(admin, "SETACL "+root+" cyrus lrswipkxtea")
		for i := range folders {
			names = append(names, fmt.Sprintf("%s.f%d", root, i))
		}
	}

	base := seed.Take(s.t)
	s.load(clients, func(client int) func() {
		c, err := s.login(s.frontend("imap"), "cyrus")
		must(err)
		s.t.Cleanup(func() { c.Close() })
		random := seed.From(base + uint64(client))
		return func() {
			a, b := names[random.IntN(len(names))], names[random.IntN(len(names))]
			spare, id := fmt.Sprintf("%sx%d", a, client), fmt.Sprint("r", benchSerial.Add(1))
			message := mailuser.Message(id, 100)
			for _, command := range [][]string{
				{"CREATE " + a}, {"RENAME " + a + " " + b}, {"DELETE " + a}, {"SELECT " + a, "MOVE 1:* " + b, "UNSELECT"},
				{"RENAME " + a + " " + spare, "RENAME " + b + " " + a, "RENAME " + spare + " " + b},
				{"CREATE " + a, fmt.Sprintf("APPEND %s {%d+}\r\n%s", a, len(message), message)},
			}[random.IntN(6)] {
				began := time.Now()
				r, err := c.Do("%s", command)
				if err != nil && lostSelection(command, err) {
					c, err = s.login(s.frontend("imap"), "cyrus")
				}
				must(err)
				if took := time.Since(began); took > 9*time.Second {
					fail(stopped, fmt.Sprintf("%.60s has waited %v: %s", command, took, r.Text))
				}
			}
		}
	}, func(steps func() int64) {
		end := time.Now().Add(time.Duration(harness.Repeat(0, 10)) * time.Minute)
		for goal := int64(100); goal <= 400 || time.Now().Before(end); goal += 100 {
			s.await("the clients make progress", func() bool { return steps() >= goal })
		}
		s.t.Logf("%d steps", steps())
	})
}

// lostSelection reports whether a session has ended because its mailbox is gone. That BYE can also follow the OK of UNSELECT.
func lostSelection(command string, err error) bool {
	return strings.HasPrefix(command, "UNSELECT") || strings.HasPrefix(command, "MOVE") ||
		strings.Contains(err.Error(), "BYE [UNAVAILABLE] Mailbox moved, renamed or deleted")
}

func (s laneSite) survivesKills() {
	cluster := s.realPlatform.cluster
	restart := func(ids ...string) {
		for _, id := range ids {
			must(cluster.Kill(id))
		}
		must(cluster.StartAll(ids))
	}
	faults := []func(){
		func() { must(s.backend.KillSyncWatch()); must(s.backend.StartSyncWatch()) },
		func() { must(s.backend.StallReplication()); must(s.backend.ResumeReplication()) },
		func() { restart(s.backend.Name) },
		func() {
			signalled := func() int { return strings.Count(s.backend.SyncWatchLog(), "has signalled") }
			before := signalled()
			must(s.backend.Reload())
			s.await("the feeder lets Cyrus's sync_client end", func() bool { return signalled() > before })
		},
		func() { restart(coordinators...) },
	}

	var accepted atomic.Int64
	s.load(6, func(client int) func() {
		user := s.ours.user(10 + client)
		if client >= 4 { // nothing waits for these changes, or logs them again
			c := s.session(s.backend)
			return func() {
				_, _ = c.Do("CREATE user.%s.f%d", user, benchSerial.Add(1)) // refused while the agent is down
				time.Sleep(100 * time.Millisecond)
			}
		}

		inbox := s.directory(s.replica, "user."+user)
		return func() {
			id, ok := s.send(user)
			if ok && len(files(inbox, id)) == 0 {
				fail(stopped, safety.Violation+" "+id+" was acknowledged without its copy")
			}
			if ok {
				accepted.Add(1)
			} else {
				time.Sleep(100 * time.Millisecond) // as an MTA would
			}
		}
	}, func(steps func() int64) {
		for _, fault := range slices.Repeat(faults, harness.Repeat(1, 10)) {
			goal := accepted.Load() + 150 // the log is compacted meanwhile
			s.await("mail is accepted", func() bool { steps(); return accepted.Load() >= goal })
			fault()
			goal = accepted.Load() + 20
			s.await("mail is accepted again", func() bool { steps(); return accepted.Load() >= goal })
			s.awaitLanes()
		}
	})
}

// Once the pair is out, nothing makes the import wait, and it outruns its lane.
func (s laneSite) slowsDownAnImport() {
	s.load(6, func(int) func() {
		c := s.user(9)
		return func() { runAll(c, fmt.Sprint("CREATE INBOX.i", benchSerial.Add(1))) }
	}, func(steps func() int64) {
		must(s.backend.StallReplication())
		s.await("the import has a backlog", func() bool { return steps() >= 600 })
		must(s.backend.ResumeReplication())
		s.awaitProtected(&server{Name: s.backend.Name, Server: s.backend.Server})
	})
}
