//go:build cyrus

package moves

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"murder/cluster/moves/move"
	"murder/fsm"
	"murder/test/cyrus"
	"murder/test/kit/dialogue"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

type cyrusMoveSite struct {
	*moveSite
	rig *cyrus.Rig
}

// startCyrusMoveSite has relays on all links. The backends use the frontend's MUPDATE port, so any coordinator may die.
func startCyrusMoveSite(t *testing.T, coordinators int, conf []string, settings ...string) cyrusMoveSite {
	cyrus.Require(t)
	net, s := claimNet(t), new(moveSite)
	o := cyrus.Options{Net: net, Backends: 3, Users: []string{}, Hosts: map[string][]string{}, Conf: map[string][]string{"": conf}}
	args, err := cyrus.ClusterArgs(o)
	noError(t, err)
	for i := range args {
		args[i] = strings.Replace(args[i], fmt.Sprintf(",imap=%d,", cyrus.IMAPPort), ",imap=1144,", 1)
	}
	for i := range o.Backends {
		server, host := fmt.Sprintf("be%d.rig.test", i+1), net.Host(11+i)
		imap := fmt.Sprint(host, ":", cyrus.IMAPPort)
		s.servers, o.Hosts[server] = append(s.servers, server), []string{net.Host(71 + i)}
		s.backends = append(s.backends, mailuser.Backend{IMAP: imap, Sieve: fmt.Sprint(host, ":", cyrus.SievePort)})
		s.relays = append(s.relays, s.relay(t, fromCluster, host+":1144", imap))
		s.relay(t, fromPeer, fmt.Sprint(net.Host(71+i), ":", cyrus.IMAPPort), imap)
	}
	for _, setting := range settings {
		args = append(args, "--set", setting)
	}
	s.start(t, net, coordinators, args...)
	o.Mupdate = s.relay(t, toMUPDATE, fmt.Sprint(net.Host(70), ":", cyrus.MupdatePort), s.cluster.Addr("f1", "mupdate")).Addr()
	return cyrusMoveSite{s, cyrus.Start(t, o)}
}

func TestMove(t *testing.T) {
	t.Parallel()
	small := smallDisk(t, "16m")
	const mechs = "sasl_mech_list: GSSAPI PLAIN SCRAM-SHA-256" // where the plugin is installed; no backend has a ticket
	s := startCyrusMoveSite(t, 1, []string{"partition-small: " + small, mechs}, "move.keep=0s")
	t.Run("one user", s.testOneUser)
	t.Run("shared mailbox", s.testSharedMailbox)
	t.Run("target is full", func(t *testing.T) { s.testTargetFull(t, small) })
	t.Run("copy is written to", s.testCopyWritten)
	t.Run("older target", s.testOlderTarget)
	t.Run("false OK", func(t *testing.T) { testFalseOK(t, s.moveSite) })
}

func TestMoveMany(t *testing.T) {
	t.Parallel()
	s := startCyrusMoveSite(t, 1, nil)
	t.Run("there and back", s.testThereAndBack)
	t.Run("undo", func(t *testing.T) { testUndo(t, s.moveSite) })
}

func TestMoveInterrupted(t *testing.T) {
	t.Parallel()
	s := startCyrusMoveSite(t, 1, nil)
	t.Run("network cut", s.testNetworkCut)
	t.Run("control", func(t *testing.T) { testControl(t, s.moveSite) })
}

func TestMoveLosesCluster(t *testing.T) {
	t.Parallel()
	s := startCyrusMoveSite(t, 3, nil)
	t.Run("coordinator dies", func(t *testing.T) { testCoordinatorDies(t, s.moveSite) })
	t.Run("no majority", func(t *testing.T) { testNoMajority(t, s.moveSite) })
}

// transport asks the socketmap where an MTA should send a user's mail.
func (s cyrusMoveSite) transport(u mailuser.User) string {
	conn, err := net.Dial("tcp", s.cluster.Addr("f1", "socketmap"))
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	query := "transport " + u.Name
	fmt.Fprintf(conn, "%d:%s,", len(query), query)
	response, _ := bufio.NewReader(conn).ReadString(',')
	return response
}

// messageFiles counts the files in a backend's spool that hold a message of a user.
func (s cyrusMoveSite) messageFiles(t *testing.T, node string, u mailuser.User) (count int) {
	noError(t, filepath.WalkDir(filepath.Join(s.rig.Dir, node, "spool"), func(path string, d fs.DirEntry, _ error) error {
		if data, _ := os.ReadFile(path); strings.HasSuffix(path, ".") && bytes.Contains(data, []byte("Subject: "+u.Name+".")) {
			count++
		}
		return nil
	}))
	return count
}

func (s cyrusMoveSite) testOneUser(t *testing.T) {
	size := mailuser.Small
	if harness.IsLong() {
		size = mailuser.Standard
	}
	u, source, target := s.newUser(t, size), s.rig.Node("be1").Host, s.rig.Node("be2").Host
	wantText(t, s.transport(u), "["+source+"]")
	files := s.messageFiles(t, "be1", u)
	s.loaded(t, func([]*mailuser.Load) {
		var lookups atomic.Int32
		s.listen(t, func(kind link, l dialogue.Line) dialogue.Fate {
			if kind == fromCluster && strings.Contains(l.Text, ` LIST "" "`+u.Root()+".*") {
				if step := s.status(u.Name).Step; step == fsm.MoveHolding || step == fsm.MoveChecking {
					t.Errorf("in the step %s the user waits for a LIST, which reads all mailboxes of the backend", step)
				}
			}
			if l.Client && (strings.Contains(l.Text, " SYNCGET FULLMAILBOX") || strings.Contains(l.Text, "ACTIVATE ")) && strings.Contains(l.Text, u.Name) &&
				s.plan(u.Name).ID != 0 { // the preview reads the scripts
				lookups.Add(1)
				if response := s.transport(u); strings.Contains(response, "["+source+"]") {
					t.Errorf("during the move, the transport is %s", response)
				}
			}
			return dialogue.Pass
		})
		plan := s.begin(t, 1, u.Name)
		p := s.await(t, plan, move.PlanDone)
		wantText(t, s.ctl(t, "status", plan, "--watch"), "1 of 1 moved")
		t.Logf("held for %v s; %d transport lookups", p.HoldLongestSeconds, lookups.Load())
	}, u)
	s.wantAt(t, u, 1)
	wantText(t, s.transport(u), "["+target+"]")
	until(t, "the removal of the leftovers", func() bool { return s.plan(u.Name).Leftovers == 0 })
	if left := s.messageFiles(t, "be1", u); files == 0 || left != 0 || s.status(u.Name).Error != "" {
		t.Errorf("%d of %d message files are left at the source: %+v", left, files, s.status(u.Name))
	}
	for backend := range 2 {
		s.wantNothingAt(t, backend, "murder-probe")
	}
	if out, err := s.cluster.Murderctl(t.Context(), "c1", "mailbox", "conflicts", "-o", "plain"); err != nil || len(out) > 0 {
		t.Errorf("conflicts: %s, %v", out, err)
	}
}

// A shared mailbox moves without XFER, also if the source dies while it has the mailbox under another name.
func (s cyrusMoveSite) testSharedMailbox(t *testing.T) {
	u := s.newUser(t, mailuser.Size{})
	admin := must[*imapline.Conn](t)(s.rig.Node("be1").IMAP(s.rig.Admin()))
	defer admin.Close()
	for _, command := range []string{"CREATE news", "SETACL news anyone lrswipa", "CREATE news.local"} {
		must[imapline.Reply](t)(admin.OK("%s", command))
	}
	c := must[*imapline.Conn](t)(u.Login(s.backends[0].IMAP))
	noError(t, mailuser.Fill(c, "news", "news", 10, 500))
	c.Close()
	before := must[mailuser.Picture](t)(u.Mailbox(s.backends[0].IMAP, "news", true))
	load := u.Start(t, mailuser.Traffic{IMAP: s.cluster.Addr("f1", "imap"), LMTP: s.cluster.Addr("f1", "lmtp"), Mailbox: "news", Recipient: "+news"})
	load.Await(t)
	tr := s.at(t, u, moment{text: "MBOXNAME murder-moving-"}, s.rig.Node("be1").Kill)
	s.ctl(t, "mailbox", "news", "--to", "be2", "--yes", "--detach", "--parallel", "1")
	tr.await(t)
	noError(t, s.rig.Node("be1").Start())
	if p := s.await(t, planID(s.plan("news")), move.PlanDone); p.Done != 2 {
		t.Errorf("%d mailboxes have moved, want 2", p.Done)
	}
	load.Await(t)
	load.Check(t, before, s.backends[1])
	s.wantNothingAt(t, 0, "news")
	s.wantNothingAt(t, 0, "murder-moving")
	if out, _ := s.cluster.Murderctl(t.Context(), "c1", "mailbox", "list", "-o", "plain", "murder-*"); len(out) > 0 {
		t.Errorf("the map has %s", out)
	}
}

func (s cyrusMoveSite) testTargetFull(t *testing.T, partition string) {
	u := s.newUser(t, mailuser.Small)
	for _, c := range []struct {
		name  string
		flags []string
		when  moment
		free  int64
	}{
		{"copying", nil, moment{text: "SYNCGET FULLMAILBOX"}, 256 << 10},
		{"by others", nil, moment{text: "SYNCAPPLY LOCAL_MAILBOX", nth: 3}, 8 << 10}, // imapd exits when it reads the new folder
		{"before XFER", []string{"--plain"}, moment{text: "SYNCAPPLY MESSAGE"}, 1 << 20},
		{"switching", []string{"--plain"}, moment{text: " XFER "}, 128 << 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			s.loaded(t, func([]*mailuser.Load) {
				ballast := filepath.Join(partition, "ballast")
				defer os.Remove(ballast)
				tr := s.at(t, u, c.when, func() {
					var disk syscall.Statfs_t
					err := syscall.Statfs(partition, &disk)
					if err := cmp.Or(err, os.WriteFile(ballast, make([]byte, int64(disk.Bavail)*int64(disk.Bsize)-c.free), 0o600)); err != nil {
						t.Error(err)
					}
				})
				plan := s.begin(t, 1, append(c.flags, u.Name, "--partition", "small")...)
				wantText(t, s.await(t, plan, move.PlanFailed).Moves[0].Error, "disk space")
				s.wantAt(t, u, 0)
				if switched := c.name == "switching"; switched != (tr.xfers.Load() > 0) {
					t.Errorf("XFER was sent %d times", tr.xfers.Load())
				} else if !switched && c.name != "by others" { // at once
					s.wantNothingAt(t, 1, u.Name)
				}
				noError(t, os.Remove(ballast)) // Cyrus may be unable to read a copy on a full disk
				s.ctl(t, "abort", plan)
				s.await(t, plan, move.PlanAborted)
			}, u)
			s.wantNothingAt(t, 1, u.Name)
			// A failed XFER can leave files in Cyrus's staging directory, which no command reaches.
			if out, _ := exec.Command("grep", "-rl", "--exclude-dir=sync.", "Subject: "+u.Name, partition).Output(); len(out) > 0 {
				t.Errorf("files are left at the target:\n%s", out)
			}
		})
	}
	s.loaded(t, func([]*mailuser.Load) {
		plan := s.begin(t, 1, u.Name, "--partition", "absent")
		s.await(t, plan, move.PlanFailed)
		s.ctl(t, "retry", u.Name, "--partition", "second")
		s.await(t, plan, move.PlanDone)
	}, u)
	s.awaitCleanup(t, u.Name) // or its commands could fire the trigger of the next test
	out, _ := s.cluster.Murderctl(t.Context(), "c1", "mailbox", "show", u.Root())
	wantText(t, string(out), s.servers[1]+"!second")
}

func (s cyrusMoveSite) testCopyWritten(t *testing.T) {
	u := s.newUser(t, mailuser.Small)
	s.loaded(t, func([]*mailuser.Load) {
		tr := s.at(t, u, moment{step: fsm.MoveHolding}, func() { s.control(t, move.Pause, u) })
		plan := s.begin(t, 1, u.Name)
		tr.await(t)
		until(t, "the pause", func() bool { return s.plan(plan).Running == 0 })

		out, err := s.cluster.Murderctl(t.Context(), "c1", "mailbox", "delete-copy", u.Root(), "--at", s.servers[1], "--force", "--yes")
		wantText(t, fmt.Sprint(string(out), err), "is in a move of plan "+plan)
		s.cluster.Murderctl(t.Context(), "c1", "backend", "check", s.servers[1]) // runs a round
		if out, _ := s.cluster.Murderctl(t.Context(), "c1", "mailbox", "conflicts", "-o", "plain"); len(out) > 0 {
			t.Errorf("the copy is a conflict: %s", out)
		}

		c := must[*imapline.Conn](t)(u.Login(s.backends[1].IMAP))
		noError(t, c.Append(u.Folder("f0"), mailuser.Message("stray", 300)))
		c.Close()
		s.ctl(t, "resume", plan)
		m := s.await(t, plan, move.PlanFailed).Moves[0]
		if wantText(t, m.Error, u.Root()+".f0"); tr.xfers.Load() > 0 || len(s.names(t, 1, u.Name)) == 0 {
			t.Errorf("the user was switched, or the copy removed: %+v", m)
		}
		wantNoDestructiveAdvice(t, m.Error)
		s.ctl(t, "retry", m.ID, "--discard-copy")
		wantText(t, s.await(t, plan, move.PlanFailed).Moves[0].Error, "found only at "+s.servers[1])
		s.ctl(t, "retry", m.ID, "--discard-copy", "--force")
		s.await(t, plan, move.PlanDone)
	}, u)
}

func (s cyrusMoveSite) testOlderTarget(t *testing.T) {
	u := s.newUser(t, mailuser.Size{})
	version := regexp.MustCompile(`(Cyrus IMAP |"version" ")\d+\.\d+\.\d+`)
	s.relays[0].Rewrite(func(text string) string { return version.ReplaceAllString(text, "${1}9.12.3") })
	defer s.relays[0].Rewrite(nil)
	_, err := s.cluster.Murderctl(t.Context(), "c1", "move", "user", u.Name, "--to", "be2", "--yes")
	wantText(t, fmt.Sprint(err), "which is older than 9.12.3 on "+s.servers[0])
	if p := s.plan(u.Name); p.ID != 0 {
		t.Errorf("there is a plan: %+v", p)
	}
}

// Users move among three backends at the same time, in all directions.
func (s cyrusMoveSite) testThereAndBack(t *testing.T) {
	users := make([]mailuser.User, harness.Repeat(2, 10))
	for i := range users {
		users[i] = s.newUser(t, mailuser.Small)
	}
	for leg := range 1 + 2*harness.Repeat(1, 5) { // the first spreads them
		target := func(i int) int { return (i + 1 + leg%2) % 3 }
		s.loaded(t, func([]*mailuser.Load) {
			var plans []string
			began := time.Now()
			for to := range 3 {
				var names []string
				for i, u := range users {
					if target(i) == to && (leg > 0 || to != 0) {
						names = append(names, u.Name)
					}
				}
				if len(names) > 0 {
					plans = append(plans, s.begin(t, to, names...))
				}
			}
			var size uint64
			for _, plan := range plans {
				size += s.await(t, plan, move.PlanDone).Bytes
			}
			t.Logf("leg %d: %.1f MB in %v", leg, float64(size)/1e6, time.Since(began).Round(time.Second/10))
		}, users...)
		// The load adds mail for as long as a leg takes, so the legs would grow exponentially if the users kept it.
		for _, n := range s.rig.Backends() {
			must[string](t)(n.Exec("cyr_expire", "-X", "0"))
		}
		for i, u := range users {
			s.wantAt(t, u, target(i))
			noError(t, u.ExpungeLoad(s.backends[target(i)]))
		}
	}
}

// The network between source and target is down from a step until an XFER has failed.
func (s cyrusMoveSite) testNetworkCut(t *testing.T) {
	moments := []moment{{link: toMUPDATE, text: "DEACTIVATE", nth: 3, late: true}, {link: fromPeer, text: "MUPDATEPUSH", nth: 3, late: true}}
	for _, step := range moveSteps {
		moments = append(moments, moment{step: step})
	}
	for _, m := range sample(t, 1, moments) {
		t.Run(m.String(), func(t *testing.T) {
			u := s.newUser(t, mailuser.Small)
			to := s.other(t, u)
			s.loaded(t, func([]*mailuser.Load) {
				var cut atomic.Bool
				tr := s.at(t, u, m, func() { cut.Store(true) })
				tr.fate.Store(new(func(kind link, l dialogue.Line) dialogue.Fate {
					if kind == fromCluster && (strings.HasPrefix(l.Text, "* NO USER") || strings.Contains(l.Text, " NO Server")) {
						cut.Store(false)
					}
					if kind == fromPeer && cut.Load() {
						return dialogue.CutBefore
					}
					return dialogue.Pass
				}))
				plan := s.begin(t, to, u.Name)
				tr.await(t)
				s.await(t, plan, move.PlanDone)
			}, u)
			s.wantAt(t, u, to)
		})
	}
}

// deleting is the moment at which the source has dropped some of the user's mailboxes. It sends nothing then, but logs.
var deleting = moment{text: "* OK USER", late: true}

// The source or the target loses power at some moment, and boots again. The move ends by itself.
func TestMoveLosesBackend(t *testing.T) {
	t.Parallel()
	moments := []moment{
		{text: "SYNCGET FULLMAILBOX"}, {text: "SYNCGET FETCH", nth: 20}, {text: "SYNCAPPLY MESSAGE", nth: 2},
		{text: "SYNCAPPLY LOCAL_MAILBOX"}, {text: "SYNCAPPLY LOCAL_MAILBOX", nth: 6},
		{step: fsm.MoveHolding}, {step: fsm.MoveSwitching},
		{link: fromPeer, text: "SYNCGET USER", late: true}, {link: fromPeer, text: "SYNCGET USER", nth: 2, late: true},
		{link: toMUPDATE, text: "DEACTIVATE", late: true}, {link: toMUPDATE, text: "DEACTIVATE", nth: 8, late: true},
		{link: fromPeer, text: "SYNCGET USER", nth: 3, late: true},
		{link: fromPeer, text: "SYNCGET ANNOTATION", late: true}, {link: fromPeer, text: "SYNCGET ANNOTATION", nth: 10, late: true},
		{link: fromPeer, text: "SYNCGET ANNOTATION", nth: 18, late: true}, deleting,
		{link: fromPeer, text: "MUPDATEPUSH", late: true}, {link: fromPeer, text: "MUPDATEPUSH", nth: 8, late: true},
		{link: fromPeer, text: "SYNCRESTART", late: true}, {step: fsm.MoveChecking},
	}
	for victim, role := range []string{"source", "target"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			s := startCyrusMoveSite(t, 1, nil)
			for _, m := range sample(t, 2, slices.Clone(moments)) {
				name := m.String()
				if m == deleting {
					name = "deleting"
				}
				t.Run(name, func(t *testing.T) { s.testBackendDies(t, s.rig.Backends()[victim], m) })
			}
		})
	}
}

func (s cyrusMoveSite) testBackendDies(t *testing.T, victim *cyrus.Node, m moment) {
	u := s.newUser(t, mailuser.Small)
	s.loaded(t, func([]*mailuser.Load) {
		tr := s.at(t, u, m, victim.Kill)
		if m == deleting {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go func() {
				if _, err := s.rig.Node("be1").WaitLog(ctx, "during move of "+u.Root()); err == nil { // Cyrus 3.6.1
					tr.fire()
				}
			}()
		}
		plan := s.begin(t, 1, u.Name)
		tr.await(t)
		noError(t, victim.Start())
		back := time.Now()
		p := s.await(t, plan, move.PlanDone)
		t.Logf("done %v after the return, in %d attempts with %d XFER; folders copied back: %v", time.Since(back).Round(time.Second/10),
			p.Moves[0].Attempts, tr.xfers.Load(), regexp.MustCompile(`copying them back.*`+u.Root()).MatchString(s.cluster.Logs(200)))
	}, u)
	s.wantAt(t, u, 1)
	s.wantNothingAt(t, 0, u.Name)
}
