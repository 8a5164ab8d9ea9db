//go:build cyrus

package mailsave

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/mailrepo"
	"murder/internal/mailsave"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
	"murder/test/kit/wait"
)

func TestOnlyChangesAreRead(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	user := mailuser.User{Name: "u1", Reader: "u2"}
	s.must(user.Create(mailuser.Backend{IMAP: s.node.Addr(cyrus.IMAPPort), Sieve: s.node.Addr(cyrus.SievePort)}, mailuser.Small))
	first, _ := s.saveAll()
	if a := s.account(first["user.u1"]); len(a.Quotas) != 1 || len(a.Subscriptions) == 0 || len(a.Seen) != 1 ||
		len(a.Scripts) == 0 && !slices.ContainsFunc(a.Folders, func(f mailrepo.Folder) bool { return f.Name == "user.u1.#sieve" }) {
		t.Errorf("the backup lacks settings: %+v", a)
	}

	c, admin := s.login("u1"), s.login(s.rig.Admin())
	s.ok(c, "SELECT INBOX", "FETCH 1 BODY.PEEK[]", "UNSELECT")
	s.saveAll() // \Recent may have changed
	for _, step := range []struct {
		name            string
		change          func()
		listed, fetched int
		written         bool
	}{
		{"nothing", func() {}, 0, 0, false},
		{"a quota", func() { s.ok(admin, "SETQUOTA user.u1 (STORAGE 7777777)") }, 0, 0, true},
		{"a subscription", func() { s.ok(c, "UNSUBSCRIBE INBOX", "SUBSCRIBE INBOX.load", "UNSUBSCRIBE INBOX.shared") }, 0, 0, true},
		{"a new message", func() { s.must(c.Append("INBOX", mailuser.Message("new", 300))) }, 1, 1, true},
		{"a move", func() { s.ok(c, "SELECT INBOX", "MOVE 1 INBOX.load", "UNSELECT") }, 2, 0, true},
	} {
		before, _ := s.saveAll()
		step.change()
		after, got := s.saveAll()
		if written := before["user.u1"].Index != after["user.u1"].Index; got.Listed != step.listed || got.Fetched != step.fetched || written != step.written {
			t.Errorf("after %s: %+v, and a new index: %v", step.name, got, written)
		}
	}

	c.Close()
	s.ok(admin, "RENAME user.u1 user.u3", "CREATE user.u1")
	after, got := s.saveAll()
	if after["user.u3"].ID != first["user.u1"].ID || after["user.u1"].ID == first["user.u1"].ID || got.Fetched != 0 {
		t.Errorf("after a rename: %+v, %+v", got, after)
	}
}

func TestMovingMessagesAreSaved(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	folders := []string{"a", "b", "c", "d", "e", "f"}
	c := s.user("u1", 5, folders...)
	entries, _ := s.saveAll()
	want, _ := s.subjects(entries["user.u1"])

	// Against the order of the listing, so that the messages move into folders that have been read.
	stop, stopped := make(chan struct{}), make(chan error)
	go func() {
		for i := 0; ; i++ {
			from, to := folders[5-i%6], folders[5-(i+1)%6]
			_, err := c.OK("SELECT INBOX.%s", from)
			if err == nil {
				_, err = c.OK("MOVE 1:3 INBOX.%s", to)
			}
			select {
			case <-stop:
			default:
				if err == nil {
					continue
				}
			}
			stopped <- err
			return
		}
	}()

	for changed := 0; changed < 30; {
		entries, progress := s.saveAll()
		if got, _ := s.subjects(entries["user.u1"]); !slices.Equal(got, want) {
			t.Errorf("%s: a backup has %d of %d messages", safety.Violation, len(got), len(want))
		}
		changed += min(progress.Listed, 1)
	}
	close(stop)
	s.must(<-stopped)
}

func TestMailThatCameAndWentIsSaved(t *testing.T) {
	t.Parallel()
	s := newSite(t, "delete_mode: delayed", "expunge_mode: delayed")
	admin, c := s.login(s.rig.Admin()), s.user("u1", 1, "earlier")
	c.Close()
	s.ok(admin, "SETACL user.u1 cyrus lrswipkxtecda", "DELETE user.u1")
	c = s.user("u1", 0)
	entries, _ := s.saveAll()

	saved := entries["user.u1"].Saved
	wait.Until(t, time.Minute, "the next second", func() bool { return time.Now().Unix() > saved.Unix()+1 })
	s.must(c.Append("INBOX", mailuser.Message("expunged", 300)))
	s.ok(c, "SELECT INBOX", `STORE 1 +FLAGS (\Deleted)`, "EXPUNGE", "CREATE INBOX.brief")
	s.must(c.Append("INBOX.brief", mailuser.Message("deleted", 300)))
	s.ok(c, "DELETE INBOX.brief")

	entries, _ = s.saveAll()
	present, expunged := s.subjects(entries["user.u1"])
	if got := fmt.Sprint(present, expunged); len(present) != 1 || len(expunged) != 1 || !strings.Contains(got, "deleted") || !strings.Contains(got, "expunged") {
		t.Errorf("%s: the backup has %s, want nothing of the earlier owner", safety.Violation, got)
	}
}

func TestUnreadableMailKeepsItsBackup(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c1, c2 := s.user("u1", 2, "lost"), s.user("u2", 2)
	s.user("u3", 2).Close()
	before, _ := s.saveAll()
	s.frozen = true

	s.must(c2.Append("INBOX", mailuser.Message("corrupt", 300)))
	s.must(c1.Append("INBOX", mailuser.Message("new", 300)))
	file := filepath.Join(s.path("user.u2"), "3.")
	intact, err := os.ReadFile(file)
	s.must(err)
	s.must(os.WriteFile(file, []byte(strings.ToUpper(string(intact))), 0))
	s.must(os.Remove(filepath.Join(s.path("user.u1.lost"), "cyrus.index")))
	s.must(os.Remove(filepath.Join(s.path("user.u3"), "cyrus.index")))

	var after map[mbox.Name]mailrepo.Entry
	for day := range 3 {
		job, now := s.job(), time.Now().AddDate(0, 0, day+1)
		job.Now = func() time.Time { return now }
		after, _ = s.save(job)
		s.must(s.repo.Sweep(t.Context(), mailrepo.Policy{KeepDays: 1}, now))
	}
	for name, want := range map[mbox.Name]struct {
		problem  string
		messages int
	}{"user.u1": {"user.u1.lost: be1 cannot open it", 5}, "user.u2": {"user.u2: the file of UID 3 is missing", 2}, "user.u3": {"be1 cannot open user.u3", 2}} {
		e := after[name]
		if present, _ := s.subjects(e); len(present) != want.messages || !strings.Contains(fmt.Sprint(e.Failure, e.Unreadable), want.problem) {
			t.Errorf("%s: %+v has %q", safety.Violation, e, present)
		}
	}
	if !after["user.u3"].Saved.Equal(before["user.u3"].Saved) {
		t.Error("an unreadable account counts as saved")
	}

	s.must(os.WriteFile(file, intact, 0))
	if after, _ = s.save(s.job()); len(after["user.u2"].Unreadable) > 0 || after["user.u2"].Messages != 3 {
		t.Errorf("after the file's repair: %+v", after["user.u2"])
	}
}

func TestStoppedBackendKeepsItsBackups(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.user("u1", 2)
	before, _ := s.saveAll()

	s.node.Kill()
	after, _ := s.save(s.job())
	if e := after["user.u1"]; e.Index != before["user.u1"].Index || !strings.Contains(e.Failure, "reading be1") {
		t.Errorf("got %+v", e)
	}
}

func TestInterruptedRunContinues(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for i := range 6 {
		s.user(fmt.Sprint("u", i+1), 10)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	job := s.job()
	job.Progress = func(p mailsave.Progress) {
		if p.Done == 3 {
			cancel()
		}
	}
	if _, _, err := job.Run(ctx); err == nil {
		t.Fatal("the run was not interrupted")
	}

	entries, progress := s.saveAll()
	if len(entries) != 6 || progress.Fetched > 30 {
		t.Errorf("%d accounts, %+v", len(entries), progress)
	}
}

func TestRunRepairsCorruptObjects(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	list := mailuser.Message("list", 300<<10)
	s.must(s.user("u1", 2).Append("INBOX", list))
	s.must(s.user("u2", 2).Append("INBOX", list))
	entries, _ := s.saveAll()
	for _, o := range s.account(entries["user.u1"]).Objects {
		s.must(os.Truncate(filepath.Join(s.dir, o.Name), 300))
	}

	faults, err := s.repo.Verify(t.Context(), []mailrepo.Entry{entries["user.u1"]}, nil)
	s.must(err)
	s.must(s.repo.Report(t.Context(), faults))
	entries, progress := s.saveAll()

	left, err := s.repo.Verify(t.Context(), []mailrepo.Entry{entries["user.u1"], entries["user.u2"]}, nil)
	s.must(err)
	health, err := s.repo.Health(t.Context())
	if len(faults) != 2 || progress.Fetched != 3 || len(left) > 0 || len(health.Faults) > 0 || err != nil {
		t.Errorf("found %+v, then %+v, left %+v and %+v: %v", faults, progress, left, health, err)
	}
}

func TestErasedIDIsNotUsedAgain(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.user("u1", 2)
	before, _ := s.saveAll()
	s.must(s.repo.Erase(t.Context(), before["user.u1"].ID))

	s.saveAll()
	run, err := s.repo.Latest(t.Context(), time.Now())
	s.must(err)
	if len(run.Accounts) != 1 || run.Accounts[0].Messages != 2 {
		t.Errorf("a user who still exists has no backup: %+v", run)
	}
}
