//go:build cyrus

package cyrus

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/internal/mbox"
	"murder/mupdate/migrate"
	"murder/test/kit/mupdateline"
	"murder/test/kit/oldmaster"
)

// The small master of other tests answers as the installed Cyrus does.
func TestOldMasterIsLikeCyrus(t *testing.T) {
	Require(t)
	r := Start(t, Options{Master: true, Backends: 1, NoPush: true})
	small, err := oldmaster.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer small.Close()
	said := func(addr, user, password string) (lines []string) {
		c, err := mupdateline.Login(addr, user, password)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		stream, err := mupdateline.Login(addr, user, password)
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()
		if _, err := stream.Do("UPDATE"); err != nil {
			t.Fatal(err)
		}
		note := func(what string, rows []mupdateline.Row, err error) {
			for _, row := range rows {
				what += " | " + strings.Join([]string{row.Kind, row.Name, row.Location, row.ACL}, " ")
			}
			if err != nil {
				what += " | " + err.Error()
			}
			lines = append(lines, what)
		}
		for _, command := range []string{
			"RESERVE user.n h!p", "RESERVE user.n h1!p1", "DEACTIVATE user.n h9!p9", "ACTIVATE user.n h1!p1 a\tl\t", "RESERVE user.n h1!",
			"RESERVE user.n h1!p1", "ACTIVATE user.n h2! b\tl\t", "ACTIVATE user.a-b h2! b\tl\t", "ACTIVATE user.a.b h2! b\tl\t", "LIST h2",
			"DEACTIVATE user.n h9!p9", "DELETE user.n", "FIND user.n", "NOOP x", "FIND", "BOGUS",
		} {
			words := strings.Split(command, " ")
			rows, err := c.Do(words[0], words[1:]...)
			note(command, rows, err)
			rows, err = stream.Do("NOOP")
			// Whether the five seconds are over between two changes is chance.
			note("stream", slices.CompactFunc(rows, func(a, b mupdateline.Row) bool { return a.Name == b.Name }), err)
		}
		return lines
	}
	cyrus := said(r.Node("mupdate").Addr(MupdatePort), r.Admin(), r.Password())
	ours := said(small.Addr(), oldmaster.User, oldmaster.Password)
	for i := range cyrus {
		if cyrus[i] != ours[i] {
			t.Errorf("Cyrus %q\nsmall %q", cyrus[i], ours[i])
		}
	}
}

// present keeps what a stream tells.
type present struct {
	mu       sync.Mutex
	rows     map[mbox.Name]mbox.Entry
	complete chan struct{}
}

func (p *present) Row(e mbox.Entry, _ bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rows[e.Name] = e
	return nil
}

func (p *present) Complete() error { p.complete <- struct{}{}; return nil }

func (p *present) get(name mbox.Name) mbox.Entry {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rows[name]
}

// The connection that a migration has to a master: writes of all kinds, none of which kills it; a stream that is current
// when it is asked; and both again after the master was killed.
func TestMigrationAtCyrusMaster(t *testing.T) {
	Require(t)
	r := Start(t, Options{Master: true, Backends: 1, NoPush: true})
	node := r.Node("mupdate")
	m := migrate.New(migrate.Config{Address: node.Addr(MupdatePort), User: r.Admin(), Password: r.Password()})
	defer m.Close()
	got := &present{rows: make(map[mbox.Name]mbox.Entry), complete: make(chan struct{}, 100)}
	ctx, cancel := context.WithCancel(t.Context())
	var following sync.WaitGroup
	defer following.Wait()
	defer cancel()
	following.Go(func() {
		for ctx.Err() == nil {
			if err := m.Stream(ctx, got); ctx.Err() == nil {
				t.Log(err)
				time.Sleep(10 * time.Millisecond)
			}
		}
	})
	<-got.complete
	if _, software, mech := m.About(); !strings.HasPrefix(software, "Cyrus IMAP ") || !strings.HasPrefix(mech, "SCRAM") {
		t.Errorf("%q, %q", software, mech)
	}
	write := func(kind mbox.Kind, at mbox.Location, acl mbox.ACL, want mbox.Outcome) {
		t.Helper()
		v, err := m.Pass(t.Context(), mbox.Write{Kind: kind, Name: "user.m", Location: at, ACL: acl})
		if err != nil || v.Outcome != want {
			t.Errorf("%v: %+v, %v, want %v", kind, v, err, want)
		}
	}
	for range 2 {
		write(mbox.Delete, "", "", mbox.Done)
		write(mbox.Deactivate, "a!p", "", mbox.NotExist)
		write(mbox.Reserve, "a!p", "", mbox.Done)
		write(mbox.Deactivate, "a!p", "", mbox.Done)
		write(mbox.Reserve, "b!p", "", mbox.Exists)
		write(mbox.Activate, "b!", "x\tlrs\t", mbox.Done)
		if err := m.Noop(t.Context()); err != nil {
			t.Error(err)
		}
		if e := got.get("user.m"); e.State != mbox.Active || e.Location != "b!" || e.ACL != "x\tlrs\t" {
			t.Errorf("after a NOOP the stream has shown %+v", e)
		}
		for _, want := range []mbox.Entry{{Location: "c!p", State: mbox.Reserved}, {Location: "d!p", ACL: "y\tl\t", State: mbox.Active}, {}} {
			if err := m.Bring(t.Context(), "user.m", want, want.State != mbox.Absent); err != nil {
				t.Error(err)
			}
			if e, there, err := m.Find(t.Context(), "user.m"); err != nil || there != (want.State != mbox.Absent) || e.Location != want.Location || e.ACL != want.ACL {
				t.Errorf("brought to %+v: %+v, %v", want, e, err)
			}
		}
		if i := slices.IndexFunc(node.Log(), func(line string) bool { return strings.Contains(line, "signaled to death by") }); i >= 0 {
			t.Errorf("the master has died: %s", node.Log()[i])
		}
		// The whole server is killed, and back.
		node.Kill()
		if err := m.Noop(t.Context()); err == nil {
			t.Error("a NOOP was answered by a dead master")
		}
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		<-got.complete
	}
}
