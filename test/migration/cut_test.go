//go:build cyrus

package migration

import (
	"errors"
	"testing"
	"time"

	"murder/internal/mbox"
	"murder/mupdate/migrate"
	"murder/test/cyrus"
)

// cut lets old's machine drop all packets for MUPDATE, until the function that it returns is called.
func (s *story) cut() (heal func()) {
	s.t.Helper()
	s.onOld("nft", "table ip cut { chain in { type filter hook input priority 0; tcp dport 3905 drop; }; }")
	return func() { s.onOld("nft", "delete table ip cut") }
}

// Ours and old are cut apart while ours decides; old is given what it missed.
func TestCutFromOld(t *testing.T) {
	whole(t)
	cyrus.Require(t, "nft")
	if !alone(t) {
		return
	}
	s := prepare(t, Options{Machines: true, Frontends: -1})
	s.follow()
	s.lead(true)
	s.Load = s.Begin(s.ours())
	s.migrate("takeover")
	heal := s.cut()
	time.Sleep(lasting)
	heal()
	s.current(10 * time.Second)
	s.judge()
}

// A leader is cut off with a write for old under way, and the next one writes that name anew. The first write does not arrive
// when the cut heals.
func TestNoWriteOutlivesACut(t *testing.T) {
	whole(t)
	cyrus.Require(t, "nft", "ss")
	if !alone(t) {
		return
	}
	s := prepare(t, Options{Machines: true, Alone: true, Backends: 1, Frontends: -1})
	leader := func() *migrate.Master {
		m := migrate.New(migrate.Config{Address: s.Old.Host, User: s.Admin(), Password: s.Password()})
		t.Cleanup(m.Close)
		return m
	}
	bring := func(m *migrate.Master, at mbox.Location) error {
		return m.Bring(t.Context(), "user.moves", mbox.Entry{State: mbox.Active, Location: at, ACL: "moves\tlrs\t"}, true)
	}
	former, next := leader(), leader()
	if err := bring(former, "be1!default"); err != nil {
		t.Fatal(err)
	}
	heal := s.cut()
	if err := bring(former, "be2!default"); !errors.Is(err, mbox.ErrUnknownOutcome) {
		t.Fatalf("across the cut: %v", err)
	}
	former.Close()              // its kernel goes on
	time.Sleep(3 * time.Second) // of the cut
	heal()
	if err := bring(next, "be3!default"); err != nil {
		t.Fatal(err)
	}
	if err := eventually(func() error { return shell("! ss -Htno dport = :3905 | grep -F 'timer:(on'") }); err != nil {
		t.Fatalf("something is still being sent again: %v", err)
	}
	if e, _, err := next.Find(t.Context(), "user.moves"); err != nil || e.Location != "be3!default" {
		t.Errorf("old has the mailbox at %q, not at be3 (%v)", e.Location, err)
	}
}
