//go:build cyrus

package moves

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"murder/cluster/pairs/supervisor"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

const synchronous = `sync_rightnow_channel: ""`

// sum adds up a metric of some nodes.
func (s *relaySite) sum(t testing.TB, name string, nodes ...string) (total float64) {
	t.Helper()
	for _, id := range nodes {
		metrics, err := s.Metrics(t.Context(), id)
		noError(t, err)
		total += metrics[name]
	}
	return total
}

// wantChecked fails unless backend check has each of the texts.
func (s *relaySite) wantChecked(t *testing.T, texts ...string) {
	t.Helper()
	pairAwait(t, "backend check", func() error {
		out, _ := s.Murderctl(t.Context(), s.at, "backend", "check", s.be1.Server) // the rig has other problems
		return pairCheck(!slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(string(out), text) }), string(out))
	})
}

func (s *relaySite) wantDoctor(t *testing.T, texts ...string) {
	t.Helper()
	pairAwait(t, "doctor", func() error {
		out, _ := s.Murderctl(t.Context(), s.at, "doctor", "-o", "json") // it exits with 1 if it finds a problem
		return pairCheck(!slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(string(out), text) }), string(out))
	})
}

// csyncLogin logs in to a relay over TLS, and returns the response.
func (s *relaySite) csyncLogin(t *testing.T, node, user, password string) (net.Conn, string) {
	t.Helper()
	conn, err := net.Dial("tcp", s.Addr(node, "csync"))
	noError(t, err)
	t.Cleanup(func() { conn.Close() })
	noError(t, conn.SetDeadline(time.Now().Add(pairPatience)))
	until := func(c net.Conn, prefix string) string {
		for lines := bufio.NewScanner(c); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), prefix) {
				return lines.Text()
			}
		}
		return ""
	}
	until(conn, "* OK")
	fmt.Fprint(conn, "STARTTLS\r\n")
	until(conn, "OK")
	secured := tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
	until(secured, "* OK")
	fmt.Fprintf(secured, "AUTHENTICATE PLAIN %s\r\n", base64.StdEncoding.EncodeToString([]byte("\x00"+user+"\x00"+password)))
	return secured, until(secured, "")
}

// The site replicates synchronously, with TLS on both legs.
func TestRelay(t *testing.T) {
	t.Parallel()
	cyrus.Require(t)
	if !cyrus.AtLeast(t, 3, 4) {
		t.Skip("sync_rightnow_channel needs Cyrus 3.4")
	}
	papers := cyrus.Issue(t, "*.rig.test", "nobody")
	var args []string
	for _, set := range []string{"tls.cert_file=" + papers.File("server.pem"), "tls.key_file=" + papers.File("server.key"), "replication.allow_plaintext=false",
		"backends.default.tls=starttls", "backends.default.verify=ca", "backends.default.ca_file=" + papers.File("ca.pem")} {
		args = append(args, "--set", set)
	}
	s := startRelaySite(t, harness.Options{Coordinators: 3, Frontends: 1, Args: args}, cyrus.Options{Users: []string{"kim"}, NoPush: true,
		Conf: map[string][]string{"": {synchronous, "tls_server_cert: " + papers.File("server.pem"), "tls_server_key: " + papers.File("server.key")}}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{{"logins", s.testLogins}, {"stopped sync_client", s.testStoppedSyncClient}, {"silent replica", s.testSilentReplica},
		{"no leader", s.testNoLeader}, {"fence", s.testFence}} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

func (s *relaySite) testLogins(t *testing.T) {
	s.wantChecked(t, "reach be2.rig.test through the relay", "sync_client of be2.rig.test reaches a relay")
	if log := strings.Join(s.be2.Log(), "\n"); !strings.Contains(log, "/csync[") || slices.ContainsFunc(s.be2.Log(), func(line string) bool {
		return strings.Contains(line, "/csync[") && strings.Contains(line, "User logged in") && !strings.Contains(line, "+TLS")
	}) {
		t.Errorf("the relay has not logged in with TLS:\n%s", log)
	}
	for _, c := range [][3]string{{"be1", "wrong", "NO authentication failed"},
		{"murder", "labpass", "NO sync_authname must be"}, {"cyrus", "labpass", "NO sync_authname must be"}, {"kim", "labpass", "NO authentication failed"}} {
		if _, response := s.csyncLogin(t, "c1", c[0], c[1]); !strings.HasPrefix(response, c[2]) {
			t.Errorf("%s got %q, want %q", c[0], response, c[2])
		}
	}

	held, response := s.csyncLogin(t, "c1", "be2", "labpass")
	wantText(t, response, "OK")
	fmt.Fprint(held, "APPLY SUB %(USERID kim MBOXNAME from-the-replica)\r\n")
	wantText(t, must[string](t)(bufio.NewReader(held).ReadString('\n')), "BYE be2.rig.test may not replicate")
}

// imapd replicates each marker itself, which must not hide that the sync log is not being worked off.
func (s *relaySite) testStoppedSyncClient(t *testing.T) {
	noError(t, s.be1.Extend(s.imapdConf, ""))
	noError(t, s.be1.Restart())
	stopped := time.Now()
	if lag := s.awaitLag(t, "the lag grows", func(l supervisor.Lag) bool { return l.Measured.After(stopped.Add(5 * time.Second)) }); lag.Reached.After(stopped) || lag.Seconds < 5 {
		t.Errorf("without sync_client: %#v", lag)
	}
	pairAwait(t, "a delivery is on the replica when it is acknowledged", func() error { // on a busy host the leader can be lost for a moment
		id := fmt.Sprint("synchronous.", time.Now().UnixNano())
		if reply, err := pairDeliver(s.Addr("f1", "lmtp"), "kim", id); err != nil || reply.Code != 250 {
			return fmt.Errorf("%v: %w", reply, err)
		}
		return pairCheck(strings.Contains(s.as(t, s.be2, "kim", "EXAMINE INBOX", "UID FETCH 1:* BODY.PEEK[HEADER.FIELDS (SUBJECT)]"), id), id)
	})
	noError(t, s.be1.Extend(s.imapdConf, s.cyrusConf))
	noError(t, s.be1.Restart())
	s.awaitReplicated(t)
}

func (s *relaySite) testSilentReplica(t *testing.T) {
	pairAwait(t, "mail is accepted", func() error {
		reply, err := pairDeliver(s.Addr("f1", "lmtp"), "kim", "before")
		return pairCheck(err == nil && reply.Code == 250, reply)
	})
	noError(t, s.be2.Pause())
	for _, id := range []string{"silent.1", "silent.2"} {
		began := time.Now()
		s.deliver(t, "kim", id, 250)
		t.Logf("%s took %v", id, time.Since(began).Round(time.Millisecond))
	}
	pairAwait(t, "the replica is cut off", func() error {
		return pairCheck(s.sum(t, `murder_replication_cuts_total{reason="silent"}`, s.Coordinators()...) > 0, "no cut")
	})
	noError(t, s.be2.Resume())
	s.awaitReplicated(t)
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "silent.1", "silent.2")
}

// admitted returns a connection as be1 that the relay of a node has admitted.
func (s *relaySite) admitted(t *testing.T, node string) (conn net.Conn) {
	s.awaitPort(t, s.Addr(node, "csync"), true)
	pairAwait(t, node+" admits be1", func() error {
		var response string
		conn, response = s.csyncLogin(t, node, "be1", "labpass")
		return pairCheck(strings.HasPrefix(response, "OK"), response)
	})
	return conn
}

func (s *relaySite) awaitPort(t *testing.T, address string, open bool) {
	t.Helper()
	pairAwait(t, fmt.Sprint(address, " is open: ", open), func() error {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return pairCheck(open == (err == nil), err)
	})
}

func wantClosed(t *testing.T, conn net.Conn) {
	t.Helper()
	if rest, err := io.ReadAll(conn); len(rest) > 0 || os.IsTimeout(err) {
		t.Errorf("the connection is still open: %q, %v", rest, err)
	}
}

func (s *relaySite) testNoLeader(t *testing.T) {
	conn := s.admitted(t, "c1")
	noError(t, s.Pause("c2"))
	noError(t, s.Pause("c3"))
	wantClosed(t, conn)
	s.awaitPort(t, s.Addr("c1", "csync"), false)
	noError(t, s.Resume("c2"))
	noError(t, s.Resume("c3"))
	s.awaitReplicated(t)
}

// One coordinator learns of the fence. Another sleeps through the failover, with a command waiting in its socket.
func (s *relaySite) testFence(t *testing.T) {
	noError(t, s.be1.Stop())
	last := s.awaitLag(t, "be1 is missed", func(l supervisor.Lag) bool { return l.BackendError != "" })
	s.AwaitEqual(t)
	pairAwait(t, "the leader changes", func() error {
		_, err := s.Murderctl(t.Context(), s.at, "cluster", "transfer")
		return err
	})
	s.awaitLag(t, "the new leader has the point", func(l supervisor.Lag) bool {
		return !l.Complete && l.Reached.UnixMilli() == last.Reached.UnixMilli() && l.Seconds >= last.Seconds-1 && l.Seconds <= last.Seconds+1
	})

	noError(t, s.be1.Start()) // a relay reads its restore counter
	awake, asleep := s.admitted(t, "c1"), s.admitted(t, "c3")
	// The login succeeds before the relay has reached the replica, and a relay that is paused then forwards nothing anyway.
	fmt.Fprint(asleep, "NOOP\r\n")
	response, err := bufio.NewReader(asleep).ReadString('\n')
	noError(t, cmp.Or(err, pairCheck(strings.HasPrefix(response, "OK"), response)))
	noError(t, s.be1.Stop())
	noError(t, s.Pause("c3"))
	pairAwait(t, "all threads of c3 have stopped", func() error { // a signal takes effect only when a thread is next scheduled
		out, err := exec.Command("ps", "-L", "-o", "state=", "-p", strconv.Itoa(s.PID("c3"))).Output()
		return cmp.Or(err, pairCheck(strings.Trim(string(out), "T\n ") == "", string(out)))
	})
	fmt.Fprint(asleep, "APPLY SUB %(USERID kim MBOXNAME after-the-fence)\r\n")
	pairAwait(t, "the failover", func() error {
		_, err := s.Murderctl(t.Context(), s.at, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
		return err
	})
	wantClosed(t, awake)
	noError(t, s.Resume("c3"))
	wantClosed(t, asleep)
	if meta := s.as(t, s.be2, "cyrus", "SYNCGET META kim"); strings.Contains(meta, "after-the-fence") {
		t.Errorf("a command has reached the successor: %s", meta)
	}
}

// What the markers cannot show, the comparison does.
func TestReplicaThatDiffers(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Backends: 3, NoPush: true, Users: []string{"kim", "lee"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee", "CREATE notices", "SETACL notices cyrus lrswipkxtea")
	s.awaitReplicated(t)
	if got := s.as(t, s.be2, "cyrus", `LIST "" *`) + s.ctl(t, "mailbox", "list", "--consistent", "-o", "plain"); strings.Count(got, "\n") != 5 {
		t.Errorf("want three mailboxes on the replica and in the map:\n%s", got)
	}
	pairAwait(t, "no markers pile up", func() error { // their removal is replicated after the point is published
		meta := s.as(t, s.be2, "cyrus", "SYNCGET META murder-marker")
		return pairCheck(strings.Count(meta, "-") <= 4, meta)
	})
	restart := func(cyrusConf string, meanwhile func()) {
		noError(t, s.be1.Stop())
		meanwhile()
		noError(t, s.be1.Extend(s.imapdConf, cyrusConf))
		noError(t, s.be1.Start())
	}
	var backup cyrus.Volume
	restart(s.cyrusConf, func() { backup = must[cyrus.Volume](t)(s.be1.Snapshot(cyrus.AllData)) })
	s.as(t, s.be1, "kim", "CREATE INBOX.today")
	s.file(t, s.be1, "kim", "INBOX", "today")
	s.awaitReplicated(t)
	restart("", func() { noError(t, s.be1.Mount(backup)) })
	s.awaitLag(t, "the restore is noticed", func(l supervisor.Lag) bool { return l.Restored })
	s.ctl(t, "backend", "replica", "set", s.be1.Server, "--on", s.be2.Server, "--force", "--yes")
	s.wantChecked(t, "has not received the latest changes", "sync_try_imap: no")

	// While nothing replicates, a name gets a new owner and a shared mailbox goes to another backend. Then the log is lost.
	s.as(t, s.be1, "cyrus", "SETACL user.lee cyrus x", "DELETE user.lee", "CREATE user.lee", "DELETE notices")
	s.as(t, s.rig.Node("be3"), "cyrus", "CREATE notices")
	restart(s.cyrusConf, func() { noError(t, os.RemoveAll(filepath.Join(s.be1.Dir(), "conf", "sync"))) })
	lag := s.awaitLag(t, "the differences are found", func(l supervisor.Lag) bool {
		return l.Diverged.First == "user.lee" && l.Ahead.First == "user.kim, user.kim.today" && l.Stale.First == "notices"
	})
	if !strings.Contains(lag.String(), "unknown amount") {
		t.Errorf("the replica is %s", lag)
	}
	s.wantDoctor(t, "is ahead, with mail in 2 mailboxes", "murderctl backend fail-over be1.rig.test", "is behind in 1 mailbox,", "on other backends now: notices")
	plan, err := s.Murderctl(t.Context(), s.at, "backend", "replica", "remove", s.be1.Server) // without --yes, which is an error
	wantText(t, fmt.Sprint(string(plan), err), "has mail that be1.rig.test lacks, in user.kim, user.kim.today")
}

func TestRelayOnEachRelease(t *testing.T) {
	t.Parallel()
	for _, release := range []cyrus.Release{cyrus.Release32, cyrus.Release310, cyrus.Release312} {
		t.Run(string(release), func(t *testing.T) {
			t.Parallel()
			cyrus.Require(t)
			release.Require(t)
			s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim"},
				Releases: map[string]cyrus.Release{"": release}, Conf: map[string][]string{"": {synchronous}}})
			s.as(t, s.be1, "cyrus", "CREATE user.kim")
			s.file(t, s.be1, "kim", "INBOX", "one")
			s.setScript(t, s.be1, "kim", "replicated")
			s.awaitReplicated(t)
			s.wantCopies(t, s.be2, "kim", "INBOX", 1, "one")
			wantText(t, manageSieve(t, s.be2, "kim", `GETSCRIPT "main"`), "replicated")
			s.wantChecked(t, "reach be2.rig.test through the relay", "sync_client of be2.rig.test reaches a relay")
		})
	}
}

func TestMisconfiguredPair(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true})

	t.Run("a switchover needs a way back", func(t *testing.T) {
		noError(t, s.be1.Extend(s.imapdConf, strings.Replace(s.cyrusConf, "csync", "# csync", 1)))
		noError(t, s.be1.Restart())
		s.refused(t, "could not become the replica", "backend", "switch-over", s.be1.Server, "--yes", "--now")
	})

	// An operator has changed mupdate_password, and has forgotten sync_password.
	t.Run("a wrong password is reported", func(t *testing.T) {
		noError(t, s.be1.Extend(strings.Replace(s.imapdConf, "MUPDATE_PASSWORD", "outdated", 1), s.cyrusConf))
		noError(t, s.be1.Restart())
		s.wantDoctor(t, "check sync_password")
		s.wantChecked(t, "check sync_password")
	})
}
