//go:build cyrus

package cyrus

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	operator "murder/cluster/admin"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
	"murder/test/kit/loopback"
	"murder/test/kit/mupdateline"
)

// A backend is configured from the output of backend add. It then gets a new password and a new name, and is removed,
// while users work and new ones are created. Nothing is restarted, and no operation may fail.
func TestBackendRegistry(t *testing.T) {
	t.Parallel()
	const renamed = "imap2.rig.test"
	s := newRegistrySite(t)
	be1, be2 := s.be1, s.be2
	// With these, be1 stays the fuller backend.
	s.admin(be1, "CREATE user.u1", "CREATE user.u1.a", "CREATE user.u1.b", "CREATE user.u1.c", "CREATE user.u1.d", "CREATE user.u1.e",
		"CREATE user.u1.g", "CREATE user.u1.h", "CREATE user.u1.i", "CREATE user.u1.j",
		"SETACL user.u1 u2 lr")
	var placed atomic.Int64 // new users on be2
	s.repeat("u1", s.userWork("u1"))
	newUsers := s.repeat("new users", s.newUsers(&placed))

	secret := filepath.Join(t.TempDir(), "proxy")
	s.must(os.WriteFile(secret, []byte(s.Password()+"\n"), 0o600))
	printed := s.output("backend", "add", be2.Server, "--host", be2.Host, "--tls", "starttls", "--mupdate-server", s.rigMupdate(), "--proxy-password-file", secret)
	s.wantPending(be2.Server, "has not logged in")
	s.configureFrom(printed, renamed)
	s.must(be2.Start())
	s.wantPending(be2.Server, "certificate")
	if newUsers.rounds(3); placed.Load() > 0 {
		t.Fatal("a backend that the frontend cannot use got a new user")
	}
	s.murderctl(false, "backend", "set", be2.Server, "--fetch-certificate")
	s.murderctl(false, "backend", "set", be2.Server, "--fetch-certificate", "--fingerprint", "00")
	fingerprint, err := exec.Command("openssl", "x509", "-noout", "-fingerprint", "-sha256", "-in", s.papers.File("server.pem")).Output()
	s.must(err)
	s.output("backend", "set", be2.Server, "--fetch-certificate", "--fingerprint", string(fingerprint))
	s.wantPending(be2.Server, "")
	ok(t, s.login(t, s.Admin()), "CREATE user.u2 %s", be2.Server)
	u2 := s.repeat("u2", s.userWork("u2"))
	busy := func() {
		t.Helper()
		before := placed.Load()
		u2.rounds(3)
		eventually(t, func() error { return unless(placed.Load() > before, "be2 gets no new users") })
	}
	busy()
	ok(t, s.login(t, "u2"), "SUBSCRIBE user.u1") // needs allowallsubscribe

	first := s.option("mupdate_password")
	s.reconfigure(s.output("backend", "rotate-password", be2.Server, "--grace", "1h"))
	busy()
	s.push(t, be2)

	s.murderctl(false, "backend", "remove", be2.Server, "--yes")
	s.output("backend", "rename", be2.Server, renamed, "--yes")
	busy()
	s.push(t, be2) // under its former name
	be2.Server = renamed
	s.reconfigure("servername: " + renamed + "\n")
	busy()
	s.lives(t, "user.u2", be2)

	s.output("backend", "cordon", renamed)
	u2.stop()
	newUsers.rounds(2)
	// Cyrus deletes in the map first and locally second, so a push in between has put the name back.
	s.push(t, be2)
	s.forget(t, be2)
	s.admin(be2, "XFER user.u2 "+be1.Server)
	s.repeat("u2 on be1", s.userWork("u2")).rounds(2)
	s.output("backend", "remove", renamed, "--yes")
	for _, password := range []string{first, s.option("mupdate_password")} {
		if c, err := mupdateline.Login(s.nodes[0], s.option("mupdate_authname"), password); err == nil {
			c.Close()
			t.Error("a removed backend can log in")
		}
	}
	be2.Kill()
	newUsers.rounds(3)
	if list := s.output("backend", "list"); strings.Contains(list, renamed) {
		t.Errorf("a removed backend is listed:\n%s", list)
	}
	s.cluster.AwaitEqual(t)
}

// A backend gets a new servername before the cluster is told, and later its old one again.
func TestBackendRenameAfterTheFact(t *testing.T) {
	t.Parallel()
	s := newSite(t, Options{}, false, false)
	old := s.be1.Server
	s.reboot(s.be1, func() error { return s.be1.Rename(newName) })
	s.mail()
	s.murderctl(true, "backend", "rename", old, newName, "--yes")
	s.pushAllTwice()
	s.wantCost(cost{})
	s.diagnosis()

	s.reboot(s.be1, func() error { return s.be1.Rename(old) })
	s.pushAllTwice()
	s.addUser("u5", s.be1)
	s.wantCost(cost{})
	s.diagnosis()
	s.murderctl(true, "backend", "rename", newName, old, "--yes")
	s.compare(t)
}

// registrySite has three coordinators, a frontend and be1. The cluster does not know be2, which is not running.
type registrySite struct {
	*site
	papers    Papers
	folders   atomic.Int64
	reloading sync.RWMutex
}

func newRegistrySite(t *testing.T) *registrySite {
	Require(t)
	net, err := loopback.Claim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { net.Release() })
	o := Options{Net: net, Backends: 1, Conf: map[string][]string{"": {"delete_mode: immediate"}}}
	defaults(&o)
	m := &murder{}
	m.startCluster(t, &o, []string{"--set", "backends.default.verify=ca"})
	o.Backends = 2
	if m.Rig, err = New(o); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(m.Logs(25))
		}
		m.Close()
	})
	s := &registrySite{site: &site{murder: m, t: t, be1: m.Node("be1"), be2: m.Node("be2")}, papers: Issue(t, "be2.rig.test", "nobody")}
	s.must(s.be1.Start())
	return s
}

func (s *registrySite) output(args ...string) string {
	s.t.Helper()
	out, err := s.cluster.Murderctl(s.t.Context(), "c2", args...)
	s.must(err)
	return string(out)
}

// wantPending waits until a backend is pending for a reason, or not at all.
func (s *registrySite) wantPending(server, reason string) {
	s.t.Helper()
	eventually(s.t, func() error {
		var list operator.BackendList
		s.must(s.ctl(&list, "backend", "list"))
		found := slices.ContainsFunc(list.Backends, func(b operator.Backend) bool {
			return b.Server == server && strings.Contains(b.Pending, reason) && (reason == "") == (b.Pending == "")
		})
		return unless(found, fmt.Sprintf("want %s pending for %q: %+v", server, reason, list))
	})
}

// configureFrom gives be2 the printed lines. The rig adds only what a standalone server has: its directories, its
// accounts (also in the realm of a later name) and its address.
func (s *registrySite) configureFrom(printed, laterName string) {
	n, name := s.be2, s.be2.Server
	n.Server = laterName
	s.must(n.writeAccounts())
	n.Server = name
	imapd, services, _ := strings.Cut(printed, "# cyrus.conf\n")
	own := regexp.MustCompile(`(?m)^(syslog_prefix|cyrus_user|configdirectory|\w+_path|\w+_lockpath|sievedir|\w*partition\S*|sasl_\w+|delete_mode): .*\n`)
	imapd = strings.NewReplacer("/etc/cyrus/cert.pem", s.papers.File("server.pem"), "/etc/cyrus/key.pem", s.papers.File("server.key")).Replace(imapd)
	s.writeConf("imapd.conf", strings.Join(own.FindAllString(n.imapdConf(), -1), "")+"allowplaintext: yes\n"+imapd) // for the test's own logins
	services = "START {\n  recover cmd=\"ctl_cyrusdb -r\"\n}\n" + strings.ReplaceAll(services, `listen="`, `listen="`+n.Host+":")
	s.writeConf("cyrus.conf", regexp.MustCompile(`cmd="\w+`).ReplaceAllString(services, "$0 -C "+n.dir+"/imapd.conf"))
}

func (s *registrySite) writeConf(name, text string) {
	file := filepath.Join(s.be2.dir, name)
	s.must(os.WriteFile(file+".new", []byte(text), 0o644))
	s.must(os.Rename(file+".new", file))
}

func (s *registrySite) imapdConf() string {
	conf, err := os.ReadFile(filepath.Join(s.be2.dir, "imapd.conf"))
	s.must(err)
	return string(conf)
}

func (s *registrySite) option(key string) string {
	return regexp.MustCompile(`(?m)^` + key + `: (.*)`).FindStringSubmatch(s.imapdConf())[1]
}

// reconfigure replaces a line of be2's imapd.conf and reloads Cyrus. Open sessions keep the old configuration.
//
// The workloads wait meanwhile. Cyrus's master passes SIGHUP on to every process (master.c, reread_conf), and one that is
// waiting for any MUPDATE server then fails its command (prot.c, prot_fill).
func (s *registrySite) reconfigure(line string) {
	key, _, _ := strings.Cut(line, ":")
	s.writeConf("imapd.conf", strings.Replace(s.imapdConf(), key+": "+s.option(key)+"\n", line, 1))
	s.reloading.Lock()
	defer s.reloading.Unlock()
	const done = "Services reconfigured"
	before := s.be2.logged(done)
	s.must(s.be2.Reload())
	eventually(s.t, func() error { return unless(s.be2.logged(done) > before, "Cyrus has not reloaded") })
}

func unless(condition bool, problem string) error {
	if condition {
		return nil
	}
	return errors.New(problem)
}

// workload repeats one piece of work until it is stopped. The first error fails the test.
type workload struct {
	t    *testing.T
	done atomic.Int64
	stop func()
}

func (s *registrySite) repeat(name string, work func(round int64) error) *workload {
	var stopped atomic.Bool
	var wg sync.WaitGroup
	w := &workload{t: s.t, stop: sync.OnceFunc(func() { stopped.Store(true); wg.Wait() })}
	wg.Go(func() {
		for ; !stopped.Load(); w.done.Add(1) {
			s.reloading.RLock()
			err := work(w.done.Load())
			s.reloading.RUnlock()
			if err != nil {
				s.t.Errorf("%s, round %d: %v", name, w.done.Load(), err)
				return
			}
		}
		s.t.Logf("%s: %d rounds without a failure", name, w.done.Load())
	})
	s.t.Cleanup(w.stop)
	return w
}

// rounds waits for some more rounds.
func (w *workload) rounds(n int64) {
	w.t.Helper()
	for range n {
		before := w.done.Load()
		eventually(w.t, func() error { return unless(w.done.Load() > before, "the workload has stopped") })
	}
}

func commands(c *imapline.Conn, list ...string) error {
	for _, command := range list {
		if _, err := c.OK("%s", command); err != nil {
			return err
		}
	}
	return nil
}

func (s *registrySite) send(user string) error {
	c, err := lmtpline.Dial(s.lmtp)
	if err != nil {
		return err
	}
	defer c.Close()
	replies, err := c.Deliver(fmt.Sprintf("Message-ID: <%d@client.test>\r\nSubject: load\r\n\r\nhello\r\n", time.Now().UnixNano()), user)
	if err != nil {
		return err
	}
	return unless(replies[0].Code == 250, fmt.Sprintf("mail for %s: %s", user, replies[0]))
}

// userWork changes folders and copies mail in a session that stays open with INBOX selected, and in a new one.
func (s *registrySite) userWork(user string) func(int64) error {
	lasting := s.login(s.t, user)
	ok(s.t, lasting, "SELECT INBOX")
	return func(int64) error {
		x := fmt.Sprint("INBOX.f", s.folders.Add(1))
		y := x + "-renamed"
		fresh, err := imapline.Login(s.imap, user, s.Password())
		if err != nil {
			return err
		}
		defer fresh.Close()
		return errors.Join(s.send(user),
			commands(lasting, "NOOP", "CREATE "+x, "COPY 1 "+x, "RENAME "+x+" "+y, "FETCH 1 FLAGS"),
			commands(fresh, "STATUS "+y+" (MESSAGES)", "SETACL "+y+" u9 lr", "DELETE "+y))
	}
}

// newUsers creates a user wherever the frontend places it, delivers to it and deletes it.
func (s *registrySite) newUsers(elsewhere *atomic.Int64) func(int64) error {
	admin, records := s.login(s.t, s.Admin()), s.session(s.t, s.nodes[0])
	return func(round int64) error {
		user := fmt.Sprint("new", round)
		if err := commands(admin, "CREATE user."+user); err != nil {
			return err
		}
		row, err := records.Find("user." + user)
		if err == nil && !strings.HasPrefix(row.Location, s.be1.Server) {
			elsewhere.Add(1)
		}
		return errors.Join(err, s.send(user), commands(admin, "SETACL user."+user+" "+s.Admin()+" lrswipkxtecda", "DELETE user."+user))
	}
}
