//go:build cyrus

package cyrus

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"murder/internal/auth"
	"murder/test/kit/dialogue"
	"murder/test/kit/harness"
)

// Ordinary accidents of an operator. None may wipe a message. Everybody is sent a message after each step and at the end.
//
// With reconciliation none bounces a message or hides a folder, with pushes and without, under both hierarchy separators.
// make test-cyrus runs each accident in one of these four settings. Without reconciliation three have a cost, which doctor names.
func TestAccidents(t *testing.T) {
	t.Parallel()
	for i, a := range []struct {
		name       string
		options    Options
		autocreate bool
		happen     func(*site)
		cost       cost
		doctor     []string // its findings at the end
		repaired   bool     // reconciliation leaves neither the cost nor the findings
	}{
		{name: "user moves back during a push", happen: (*site).moveBackDuringPush},
		{name: "boot without the volume", autocreate: true, happen: (*site).bootWithoutVolume},
		{name: "boot without the volume and without a push", options: Options{NoPush: true}, autocreate: true, happen: (*site).bootWithoutVolumeOrPush},
		{name: "boot without the spool", happen: func(s *site) {
			repair := s.unmount(s.be1, Spool)
			s.selectTwice("u1", "INBOX")
			s.mail()
			repair()
		}},
		{name: "backend set back to before a new user", cost: cost{deferred: 1}, doctor: []string{"missing be1"}, happen: func(s *site) {
			old := s.snapshot(s.be1, AllData)
			s.addUser("u5", s.be1)
			s.reboot(s.be1, func() error { return s.be1.Mount(old) })
			s.messages, _ = s.stored() // u5's messages went with the disk
		}},
		{name: "both backends set back to before a move", happen: (*site).setBackBeforeMove},
		{name: "older clone pushes", repaired: true, options: Options{Backends: 3}, cost: cost{hidden: 1}, doctor: []string{"removed be1"}, happen: func(s *site) {
			old := s.snapshot(s.be1, AllData)
			s.addUser("u5", s.be1)
			s.admin(s.be1, "CREATE user.u1.new")
			s.clone(old)
			s.mail()
		}},
		{name: "user deleted on a clone", repaired: true, options: Options{Backends: 3}, cost: cost{bounced: 1, hidden: 2}, doctor: []string{"clone be1"}, happen: func(s *site) {
			s.admin(s.clone(s.snapshot(s.be1, AllData)), "SETACL user.u2 cyrus lrswipkxtecda", "DELETE user.u2")
		}},
		{name: "map restored to before a move and a new user", repaired: true, cost: cost{hidden: 2, deferred: 1},
			doctor: []string{"missing be1", "conflict user.u1", "conflict user.u1.work", "incomplete be1-new"}, happen: (*site).restoreOldMap},
		{name: "new servername", happen: (*site).newServername},
		{name: "old servername comes back", doctor: []string{"leftover be1"}, happen: func(s *site) {
			old := s.be1.Server
			s.newServername()
			s.reboot(s.be1, func() error { return s.be1.Rename(old) })
			s.mail()
			s.report(s.be1)
		}},
		{name: "folder created and renamed during a push", happen: (*site).renameDuringPush},
		{name: "remove meets another record than was shown", happen: func(s *site) {
			s.mupdate("ACTIVATE", "user.u5", s.be1.Server+"!default", "u5\tlrs\t")
			s.murderctl(false, "mailbox", "remove-record", "user.u5")
			s.mupdate("DELETE", "user.u5")
			s.addUser("u5", s.be2)
			s.murderctl(false, "mailbox", "remove-record", "user.u5", "--yes")
		}},
		{name: "resolve meets more names than were shown", doctor: []string{"conflict user.u1.work", "conflict user.u2.work"}, happen: func(s *site) {
			resolve := []string{"mailbox", "resolve", "--against", s.be1.Server, "--holder", s.be2.Server}
			s.claim("user.u1.work")
			s.murderctl(false, resolve...)
			s.claim("user.u2.work")
			s.murderctl(false, append(resolve, "--yes")...)
			s.pushAllTwice()
		}},
		{name: "frontend is no admin and the backend does not know a group", options: Options{LeastRights: true}, happen: (*site).unknownGroup},
	} {
		for j, setting := range []struct {
			name                 string
			rounds, noPush, unix bool
		}{
			{"rounds,pushes,dot", true, false, false},
			{"rounds,pushes,slash", true, false, true},
			{"rounds,dot", true, true, false},
			{"rounds,slash", true, true, true},
			{"pushes,dot", false, false, false},
		} {
			t.Run(a.name+"/"+setting.name, func(t *testing.T) {
				if setting.rounds && j != i%4 {
					harness.Long(t)
				}
				t.Parallel()
				o, want, doctor := a.options, a.cost, a.doctor
				o.NoPush, o.Unix = o.NoPush || setting.noPush, setting.unix
				if setting.rounds && a.repaired {
					want, doctor = cost{}, nil
				}
				s := newSite(t, o, a.autocreate, setting.rounds)
				a.happen(s)
				s.wantCost(want)
				s.diagnosis(doctor...)
			})
		}
	}
}

// The push meets the copy that a move back has begun to fill, and reaches its end only after the move.
func (s *site) moveBackDuringPush() {
	s.admin(s.be1, "XFER user.u1 "+s.be2.Server)
	s.mail()
	asked, moved, pushed := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var mu sync.Mutex
	pushConn, ask := 0, sync.OnceFunc(func() { close(asked) })
	s.relays["be1"].Decide(func(l dialogue.Line) dialogue.Fate {
		mu.Lock()
		if l.Client && strings.Contains(l.Text, "user.u1.work") && pushConn == 0 {
			pushConn = l.Conn
		}
		hold := !l.Client && l.Conn == pushConn
		mu.Unlock()
		if hold {
			ask()
			<-moved
		}
		return dialogue.Pass
	})
	s.relays["be2"].Decide(when("DEACTIVATE", once(func() {
		go func() {
			defer close(pushed)
			s.push(s.t, s.be1)
		}()
		select {
		case <-asked:
		case <-pushed:
			s.t.Error("the push did not ask for the mailboxes that are moving back")
		}
	})))
	func() {
		defer close(moved)
		s.admin(s.be2, "XFER user.u1 "+s.be1.Server)
	}()
	<-pushed
	s.lives(s.t, "user.u1", s.be1)
}

func (s *site) bootWithoutVolume() {
	repair := s.unmount(s.be1, AllData)
	s.diagnosis("missing be1")
	s.wantMissing("u1")
	metrics, err := s.cluster.Metrics(s.t.Context(), "c1")
	if s.must(err); metrics[fmt.Sprintf("murder_mailboxes_missing{backend=%q}", s.be1.Server)] != 6 {
		s.t.Error("murder_mailboxes_missing is not 6 for be1")
	}
	if deferred := s.mail("u1", "u2", "u3"); len(deferred) != 3 {
		s.t.Errorf("mail is deferred for %q only", deferred)
	}
	if names, err := signOn(s.t, s.be1, s.Admin()).List("*"); err != nil || len(names) != 0 {
		s.t.Errorf("created on the wrong disk: %q, %v", names, err)
	}
	repair()
}

func (s *site) bootWithoutVolumeOrPush() {
	repair := s.unmount(s.be1, AllData)
	if s.rounds { // the round at its return may be quicker than the users
		for _, user := range []string{"u1", "u1", "u2", "u2"} {
			refused(s.t, s.login(s.t, user), "SELECT INBOX")
		}
	} else {
		s.selectTwice("u1", "INBOX")
		s.selectTwice("u2", s.work())
	}
	s.diagnosis("missing be1")
	s.wantMissing("u1")
	s.wantMissing("u2")
	s.mail()
	repair()
}

func (s *site) setBackBeforeMove() {
	if s.options.Unix && !AtLeast(s.t, 3, 4) {
		s.t.Skip("with unixhierarchysep, XFER of Cyrus 3.2 moves nothing")
	}
	old1, old2 := s.snapshot(s.be1, AllData), s.snapshot(s.be2, AllData)
	s.admin(s.be1, "XFER user.u1 "+s.be2.Server)
	s.reboot(s.be1, func() error { return s.be1.Mount(old1) })
	s.reboot(s.be2, func() error { return s.be2.Mount(old2) })
	s.mail()
	s.pushAllTwice()
	s.mail()
	s.diagnosis("missing be2", "conflict user.u1", "conflict user.u1.work")
	s.murderctl(true, "mailbox", "resolve", "--against", s.be2.Server, "--holder", s.be1.Server, "--yes")
}

func (s *site) restoreOldMap() {
	file := filepath.Join(s.t.TempDir(), "old.backup")
	s.murderctl(true, "backup", "save", file)
	s.admin(s.be1, "XFER user.u1 "+s.be2.Server)
	s.addUser("u5", s.be1)
	s.murderctl(true, "backup", "restore", file, "--yes")
	s.mail()
	s.diagnosis(map[bool][]string{false: {"incomplete be1", "incomplete be1-new", "incomplete be2"}}[s.rounds]...)
	s.pushAllTwice()
}

func (s *site) newServername() {
	old := s.be1.Server
	s.reboot(s.be1, func() error { return s.be1.Rename(newName) })
	s.mail()
	if s.options.NoPush {
		s.report(s.be1)
	}
	s.murderctl(true, "mailbox", "resolve", "--against", old, "--holder", newName, "--yes")
	s.mail()
}

// The push reads the folder from its own list, and it is renamed before the push has asked for it.
func (s *site) renameDuringPush() {
	create := answered("LIST", once(func() { s.admin(s.be1, "CREATE user.u1.brief") }))
	rename := when("FIND", once(func() { s.admin(s.be1, "RENAME user.u1.brief user.u1.final") }))
	s.relays["be1"].Decide(func(l dialogue.Line) dialogue.Fate {
		create(l)
		return rename(l)
	})
	s.push(s.t, s.be1)
	s.gone(s.t, "user.u1.brief")
	s.lives(s.t, "user.u1.final", s.be1)
}

// The frontend knows that u2 may see u1's inbox. The backend denies it to u2, and to the frontend's own identity.
func (s *site) unknownGroup() {
	file := filepath.Join(s.cluster.Dir, "users")
	users, err := os.ReadFile(file)
	s.must(err)
	u2 := auth.User{Account: auth.Account{Name: "u2", Groups: []string{"staff"}}, Password: "{PLAIN}" + s.Password()}
	s.must(os.WriteFile(file, regexp.MustCompile(`(?m)^u2:.*`).ReplaceAllLiteral(users, []byte(u2.String())), 0o600))
	s.must(s.cluster.Signal("f1", syscall.SIGHUP))
	s.admin(s.be1, "SETACL user.u1 group:staff lrs")
	eventually(s.t, func() error {
		s.selectTwice("u2", map[bool]string{false: "user.u1", true: "Other Users/u1"}[s.options.Unix])
		if !strings.Contains(s.cluster.Logs(1000), map[bool]string{false: "not an administrator", true: "checked the record of a missing mailbox"}[s.rounds]) {
			return fmt.Errorf("the frontend has not examined user.u1")
		}
		return nil
	})
}

// mupdate sends one command as the administrator.
func (s *site) mupdate(verb string, args ...string) {
	s.t.Helper()
	_, err := s.session(s.t, s.nodes[0]).Do(verb, args...)
	s.must(err)
}

// claim registers a conflict: be2 claims a name of be1.
func (s *site) claim(name string) {
	s.t.Helper()
	if _, err := s.session(s.t, s.nodes[0]).Do("ACTIVATE", name, s.be2.Server+"!default", "anyone\tl\t"); err == nil {
		s.t.Fatalf("be2 got %s", name)
	}
}

// selectTwice gets two refusals from the backend, which makes the frontend examine the mailbox.
func (s *site) selectTwice(user, name string) {
	s.t.Helper()
	for range 2 {
		eventually(s.t, func() error {
			c := s.login(s.t, user)
			defer c.Close()
			if r := refused(s.t, c, "SELECT %q", name); strings.Contains(r.Text, "UNAVAILABLE") {
				return fmt.Errorf("the frontend does not reach the backend yet: %s", r.Text)
			}
			return nil
		})
	}
}

// wantMissing checks that every protocol of the frontend reports a temporary failure for a user.
func (s *site) wantMissing(user string) {
	s.t.Helper()
	c := s.login(s.t, user)
	eventually(s.t, func() error {
		for _, name := range []string{"INBOX", s.work()} {
			if r := refused(s.t, c, "SELECT %s", name); !strings.Contains(r.Text, "[UNAVAILABLE]") {
				return fmt.Errorf("SELECT %s: %s", name, r.Text)
			}
		}
		return nil
	})
	if r := s.deliver(s.t, user, "deferred"); r.Code != 451 {
		s.t.Errorf("LMTP: %s", r)
	}
	plain := base64.StdEncoding.EncodeToString([]byte("\x00" + user + "\x00" + s.Password()))
	for _, p := range []struct{ service, request, want string }{
		{"socketmap", fmt.Sprintf("%d:mailbox %s,", len("mailbox "+user), user), ":TEMP "},
		{"pop3", "AUTH PLAIN " + plain + "\r\n", "-ERR [SYS/TEMP]"},
		{"sieve", `AUTHENTICATE "PLAIN" "` + plain + "\"\r\n", "NO (TRYLATER)"},
	} {
		conn, err := net.Dial("tcp", s.cluster.Addr("f1", p.service))
		s.must(err)
		s.must(conn.SetDeadline(time.Now().Add(patience)))
		_, err = conn.Write([]byte(p.request))
		var got []byte
		for in := bufio.NewReader(conn); err == nil && !strings.Contains(string(got), p.want); {
			var b byte
			b, err = in.ReadByte()
			got = append(got, b)
		}
		conn.Close()
		if err != nil {
			s.t.Errorf("%s: got %q (%v), want %q", p.service, got, err, p.want)
		}
	}
}
