//go:build cyrus

package mailsave

import (
	"context"
	"io"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/mailrepo"
	"murder/internal/mailsave"
	"murder/internal/mbox"
	"murder/internal/objstore"
	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

// site is a backend, its map and a repository.
type site struct {
	t      testing.TB
	rig    *cyrus.Rig
	node   *cyrus.Node
	dialer cyrusadmin.Dialer
	dir    string
	repo   *mailrepo.Repository

	mu    sync.Mutex
	names []mbox.Name
	// frozen keeps the map from following the backend.
	frozen bool
}

func newSite(t testing.TB, conf ...string) *site {
	rig := cyrus.Start(t, cyrus.Options{Backends: 1, Conf: map[string][]string{"": conf}})
	s := &site{t: t, rig: rig, node: rig.Node("be1"), dir: t.TempDir()}
	s.dialer = cyrusadmin.Dialer{Authname: rig.Admin(), Settings: func(mbox.Server) (backend.Settings, error) {
		return backend.Settings{Host: s.node.Host, TLS: backend.NoTLS, Authname: rig.Admin(), Password: rig.Password()}, nil
	}}

	key, err := mailrepo.CreateKey(filepath.Join(s.dir, "key"))
	s.must(err)
	s.must(mailrepo.Init(t.Context(), objstore.Dir(s.dir), key, "cluster", "c1"))
	s.repo, err = mailrepo.Open(t.Context(), objstore.Dir(s.dir), key, t.TempDir())
	s.must(err)
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) ok(c *imapline.Conn, commands ...string) {
	s.t.Helper()
	for _, command := range commands {
		_, err := c.OK("%s", command)
		s.must(err)
	}
}

func (s *site) login(user string) *imapline.Conn {
	s.t.Helper()
	c, err := s.node.IMAP(user)
	s.must(err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

// user creates a user with folders, each of which gets messages with its name in their subject.
func (s *site) user(name string, messages int, folders ...string) *imapline.Conn {
	s.t.Helper()
	s.ok(s.login(s.rig.Admin()), "CREATE user."+name)
	c := s.login(name)
	s.must(mailuser.Fill(c, "INBOX", name, messages, 500))
	for _, f := range folders {
		s.ok(c, "CREATE INBOX."+f)
		s.must(mailuser.Fill(c, "INBOX."+f, name+f, messages, 500))
	}
	return c
}

func (s *site) path(name string) string {
	s.t.Helper()
	out, err := s.node.Exec("mbpath", name)
	s.must(err)
	return strings.TrimSpace(out)
}

func (s *site) Barrier(ctx context.Context) error {
	if s.frozen {
		return nil
	}
	c, err := s.dialer.Dial(ctx, "be1")
	if err != nil {
		return err
	}
	defer c.Close()

	var names []mbox.Name
	naming, err := c.Naming(ctx)
	if err != nil {
		return err
	}
	listed, err := c.List(ctx, naming)
	for name, presence := range listed {
		if presence == cyrusadmin.Present && !strings.Contains(string(name), "#") {
			names = append(names, naming.Internal(name)...)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.names = slices.Sorted(slices.Values(names))
	return err
}

func (s *site) all() []mbox.Name {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.names
}

func (s *site) Accounts(yield func(mbox.Name, mbox.Server) bool) {
	for _, name := range s.all() {
		if fsm.MoveRoot(name) == name && !(mbox.Namespace{}).IsDeleted(name) && !yield(name, "be1") {
			return
		}
	}
}

func (s *site) Names(root mbox.Name) []mbox.Name {
	return slices.DeleteFunc(slices.Clone(s.all()), func(n mbox.Name) bool { return fsm.MoveRoot(n) != root })
}

func (s *site) Place(name mbox.Name) (root mbox.Name, at mbox.Server) {
	if _, found := slices.BinarySearch(s.all(), name); found {
		at = "be1"
	}
	return fsm.MoveRoot(name), at
}

func (s *site) Backup(context.Context, io.Writer) error { return nil }

func (s *site) job() mailsave.Job {
	return mailsave.Job{Repository: s.repo, Map: s, Dialer: s.dialer, Covers: func(mbox.Server) bool { return true }, Now: time.Now}
}

// save returns the run's entries by name.
func (s *site) save(j mailsave.Job) (map[mbox.Name]mailrepo.Entry, mailsave.Progress) {
	s.t.Helper()
	run, progress, err := j.Run(s.t.Context())
	s.must(err)

	entries := map[mbox.Name]mailrepo.Entry{}
	for _, e := range run.Accounts {
		entries[e.Name] = e
	}
	return entries, progress
}

// saveAll also checks that everything could be read.
func (s *site) saveAll() (map[mbox.Name]mailrepo.Entry, mailsave.Progress) {
	s.t.Helper()
	entries, progress := s.save(s.job())
	for _, e := range entries {
		if e.Failure != "" || len(e.Unreadable) > 0 {
			s.t.Fatalf("incomplete: %+v", e)
		}
	}
	return entries, progress
}

var subjectField = regexp.MustCompile(`Subject: (.*)\r`)

// subjects returns the subjects of a backup's messages, sorted.
func (s *site) subjects(e mailrepo.Entry) (present, expunged []string) {
	s.t.Helper()
	x, err := s.repo.OpenIndex(s.t.Context(), e)
	s.must(err)
	defer x.Close()

	subjects := map[string]string{}
	s.must(x.Files(s.t.Context(), func(string) bool { return true }, func(guid string, file *io.SectionReader) error {
		text, err := io.ReadAll(file)
		subjects[guid] = string(subjectField.FindSubmatch(text)[1])
		return err
	}))

	live := map[string]bool{}
	for _, f := range x.Folders {
		s.must(x.Messages(f, func(m mailrepo.Message) error {
			if m.Stored {
				live[subjects[m.GUID]] = live[subjects[m.GUID]] || !m.Expunged()
			}
			return nil
		}))
	}
	for _, subject := range slices.Sorted(maps.Keys(live)) {
		if live[subject] {
			present = append(present, subject)
		} else {
			expunged = append(expunged, subject)
		}
	}
	return present, expunged
}

func (s *site) account(e mailrepo.Entry) mailrepo.Account {
	s.t.Helper()
	x, err := s.repo.OpenIndex(s.t.Context(), e)
	s.must(err)
	defer x.Close()
	return x.Account
}
