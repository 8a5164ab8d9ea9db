//go:build cyrus

package moves

import (
	"errors"
	"fmt"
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

// indexed returns a pair with an index whose map has only the given names.
func (s *copySite) indexed(t *testing.T, names ...mbox.Name) (*cyrussync.Pair, fixedMap) {
	m := fixedMap{mbox.Server(s.be1.Server), map[mbox.Name]bool{}}
	for _, name := range names {
		m.names[name] = true
	}
	p := s.open(t, s.be1, s.be2)
	p.Index = &cyrussync.Index{Map: m}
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
	p.Index = &cyrussync.Index{Map: fixedMap{}}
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
	first, root, twinned := s.small(t, "listed"), s.small(t, "unlisted"), s.small(t, "twinned")
	id := strings.Repeat("n", 24)
	s.run(t, s.be1, "cyrus", fmt.Sprintf("CREATE %s.twin (MAILBOXID %s)", twinned, id))
	p, m := s.indexed(t)
	index := &cyrussync.Index{Map: slowMap{m}}
	p.Index = index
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

	if !cyrus.AtLeast(t, 3, 8) { // XFER deletes no files
		return
	}
	s.run(t, s.be1, "cyrus", fmt.Sprintf("CREATE twin-newer (MAILBOXID %s)", id), fmt.Sprintf("SETACL %s.twin bob lr", twinned))
	p.Index = index
	if err = p.Prepare(ctx, twinned); err == nil {
		err = p.CheckUnshared(ctx)
	}
	if !errors.Is(err, cyrussync.ErrSharedFiles) {
		t.Errorf("a duplicate whose original was written last: %v", err)
	}
}

// slowMap makes each listing take long enough to be reused for the rest of a test.
type slowMap struct{ fixedMap }

func (m slowMap) Place(name mbox.Name) (mbox.Name, mbox.Server) {
	time.Sleep(20 * time.Millisecond)
	return m.fixedMap.Place(name)
}
