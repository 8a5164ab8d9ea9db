//go:build cyrus

package moves

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/mailuser"
)

// fixedMap places some names on one backend, and calls every backend large.
type fixedMap struct {
	at    mbox.Server
	names map[mbox.Name]bool
}

func (fixedMap) Large(mbox.Server) bool { return true }

func (m fixedMap) Names(root mbox.Name) (names []mbox.Name) {
	for name := range m.names {
		if fsm.MoveRoot(name) == root {
			names = append(names, name)
		}
	}
	return names
}

func (m fixedMap) Place(name mbox.Name) (mbox.Name, mbox.Server) {
	if m.names[name] {
		return fsm.MoveRoot(name), m.at
	}
	return fsm.MoveRoot(name), ""
}

func (fixedMap) Active(server mbox.Server) mbox.Server { return server }

func (fixedMap) Applied() uint64 { return 1 }

// Written returns the names with "new" in them.
func (m fixedMap) Written(context.Context, mbox.Server, uint64) (records []mbox.Entry, err error) {
	for name := range m.names {
		if strings.Contains(string(name), "new") {
			records = append(records, mbox.Entry{Name: name})
		}
	}
	return records, nil
}

// indexed returns a pair with an index whose map has only the given names.
func (s *copySite) indexed(t *testing.T, names ...mbox.Name) (*cyrussync.Pair, fixedMap) {
	m := fixedMap{mbox.Server(s.be1.Server), map[mbox.Name]bool{}}
	for _, name := range names {
		m.names[name] = true
	}
	p := s.open(t, s.be1, s.be2)
	p.Index = &cyrussync.Index{Map: m, Dialer: p.Dialer}
	return p, m
}

// The map lacks all folders but one, the scripts and a deleted folder among them.
func (s *copySite) testIndexedMove(t *testing.T) {
	ctx := t.Context()
	u, root := s.create(t, "indexed", mailuser.Small)
	s.run(t, s.be1, "indexed", "CREATE INBOX.gone", "DELETE INBOX.gone", "CREATE INBOX.old")
	p, m := s.indexed(t, root, root+".old")
	all, err := p.Source.Folders(ctx, root)
	noError(t, err)
	noError(t, p.Prepare(ctx, root))
	if round := copyAll(t, p, root); round.Folders != len(all) {
		t.Errorf("copied %d of %d folders", round.Folders, len(all))
	}

	s.run(t, s.be1, "indexed", "RENAME INBOX.old INBOX.new")
	delete(m.names, root+".old")
	m.names[root+".new"] = true
	copyAll(t, p, root)
	if old, err := p.Target.States(ctx, []mbox.Name{root + ".old"}); err != nil || len(old) > 0 {
		t.Errorf("the copy keeps the old name: %v, %v", old, err)
	}
	before := s.picture(t, u, s.be1)
	summary, err := switchUser(ctx, p, root)
	noError(t, err)
	s.wantPicture(t, u, s.be2, before)
	p.Index = &cyrussync.Index{Map: fixedMap{}, Dialer: p.Dialer}
	noError(t, p.Wipe(ctx, root, cyrussync.Leftovers{Summary: summary}))
	if left := s.files(t, s.be1, "Subject: indexed."); len(left) > 0 {
		t.Errorf("the wipe has left %q", left)
	}
}

func (s *copySite) testIndexedRefusals(t *testing.T) {
	ctx := t.Context()
	stray, early, late := s.small(t, "stray"), s.small(t, "early"), s.small(t, "late")
	twin := func(name mbox.Name, letter string) {
		s.run(t, s.be1, "cyrus", fmt.Sprintf("CREATE %s (MAILBOXID %s)", name, strings.Repeat(letter, 24)))
	}
	s.run(t, s.be2, "cyrus", "LOCALCREATE "+string(stray)+".only")
	twin("twin-before", "e")
	twin(early+".twin", "e")
	twin(late+".twin", "l")
	p, _ := s.indexed(t)
	if err := p.Prepare(ctx, stray); !errors.Is(err, cyrussync.ErrForeignCopy) {
		t.Errorf("a folder at the target that the map lacks: %v", err)
	}
	twin("twin-after", "l")
	for _, root := range []mbox.Name{early, late} {
		if err := p.Prepare(ctx, root); !errors.Is(err, duplicateIDError(t)) {
			t.Errorf("%s: %v", root, err)
		}
	}
}

// What appears after a listing is not in the index, and XFER must not delete it.
func (s *copySite) testNewerThanIndex(t *testing.T) {
	ctx := t.Context()
	first, root := s.small(t, "listed"), s.small(t, "unlisted")
	p, m := s.indexed(t)
	p.Index = &cyrussync.Index{Map: slowMap{m}, Dialer: p.Dialer}
	noError(t, p.Prepare(ctx, first))

	only := string(root) + ".only"
	s.run(t, s.be2, "cyrus", "LOCALCREATE "+only, "SETACL "+only+" cyrus lrswi")
	s.fill(t, s.be2, "cyrus", only, "nowhere-else", 3)
	err := p.Prepare(ctx, root)
	if err == nil {
		_, err = p.Copy(ctx, root, nil)
	}
	if err == nil {
		_, err = switchUser(ctx, p, root)
	}
	if t.Log(err); !errors.Is(err, cyrussync.ErrCopyChanged) && !errors.Is(err, cyrussync.ErrForeignCopy) { // the latter if the listing has expired
		t.Errorf("the move: %v", err)
	}
	if kept := s.files(t, s.be2, "nowhere-else"); len(kept) != 3 {
		t.Errorf("of 3 messages, the target has %q", kept)
	}
}

// A listing is reused for the check before a switch. No sequence of writes may hide a newer duplicate from that check.
func (s *copySite) testDuplicateAfterListing(t *testing.T) {
	if !cyrus.AtLeast(t, 3, 6) {
		t.Skip("each name has its own directory")
	}
	const own, touch = "CREATE user.$u.f (MAILBOXID $id)", "SETACL user.$u.f bob lr"
	const twin = "CREATE new-$u (MAILBOXID $id)"
	const undump = "new-$u\t0 default anyone\tl\t>$id 1 2 3 4 -\n" // leaves the directory as it is
	cases := []struct {
		user          string
		before, after []string // the listing
		recorded      string   // what the map gains
		lists         bool
		want          error
	}{
		{"plain", []string{own}, []string{touch}, "", false, nil},
		{"newscripts", nil, nil, "user.$u.#sieve", false, nil},
		{"neighbour", []string{own}, []string{"CREATE new-$u"}, "new-$u", false, nil},
		{"unrecorded", []string{own}, []string{"LOCAL" + twin, touch}, "", true, cyrussync.ErrSharedFiles},
		{"renamed", []string{own}, []string{twin, "RENAME user.$u.f user.$u.g", "RENAME user.$u.g user.$u.f"}, "", true, cyrussync.ErrSharedFiles},
		{"newfolder", nil, []string{"LOCAL" + twin, own}, "user.$u.f", true, cyrussync.ErrSharedFiles},
		{"undumped", []string{own}, []string{undump, touch}, "new-$u", true, cyrussync.ErrSharedFiles},
		{"unreadable", []string{own}, nil, "new-$u", true, nil},
	}
	expand := func(user, text string) string {
		return strings.NewReplacer("$u", user, "$id", (user + strings.Repeat("0", 24))[:24]).Replace(text)
	}
	run := func(user string, commands ...string) {
		for _, command := range commands {
			if command == undump {
				must[string](t)(s.be1.ExecInput(expand(user, command), "ctl_mboxlist", "-u", "-L"))
			} else {
				s.run(t, s.be1, "cyrus", expand(user, command))
			}
		}
	}
	for _, c := range cases {
		run(c.user, "CREATE user.$u")
		run(c.user, c.before...)
		if !strings.Contains(c.recorded, "#sieve") { // create it before the listing
			noError(t, s.open(t, s.be1, s.be2).Prepare(t.Context(), mbox.Name("user."+c.user)))
		}
	}
	listings := s.countListings(t)
	first, m := s.indexed(t)
	index := &cyrussync.Index{Map: slowMap{m}, Dialer: first.Dialer}
	for _, c := range cases {
		root, p := mbox.Name("user."+c.user), s.open(t, s.be1, s.be2)
		p.Index = index
		noError(t, p.Prepare(t.Context(), root))
		run(c.user, c.after...)
		for name := range strings.FieldsSeq(expand(c.user, c.recorded)) {
			m.names[mbox.Name(name)] = true
		}
		before := listings()
		_, err := p.Snapshot(t.Context(), root, []mbox.Name{root + ".f", root + ".#sieve"}) // shows the pair the new folders
		noError(t, err)
		if err := p.CheckUnshared(t.Context()); !errors.Is(err, c.want) || listings() > before != c.lists {
			t.Errorf("%s: %v after %d listings, want %v", c.user, err, listings()-before, c.want)
		}
		p.Close()
	}
}

// countListings counts the listings of IDs on be1 in new connections, by Cyrus's telemetry log.
func (s *copySite) countListings(t *testing.T) func() int {
	dir := filepath.Join(s.be1.Dir(), "conf", "log", "cyrus")
	noError(t, errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o777)))
	t.Cleanup(func() { noError(t, os.RemoveAll(dir)) })
	return func() (n int) {
		logs, err := filepath.Glob(filepath.Join(dir, "*"))
		noError(t, err)
		for _, log := range logs {
			text, err := os.ReadFile(log)
			noError(t, err)
			n += strings.Count(string(text), "(*) RETURN (STATUS")
		}
		return n
	}
}

// slowMap makes each listing take long enough to be reused for the rest of a test.
type slowMap struct{ fixedMap }

func (m slowMap) Place(name mbox.Name) (mbox.Name, mbox.Server) {
	time.Sleep(20 * time.Millisecond)
	return m.fixedMap.Place(name)
}
