package process

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/textproto"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/internal/config"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
	"murder/test/kit/mupdateline"
	"murder/test/kit/safety"
)

// dialogue connects to a line protocol. The function sends commands, and reads until a line starts with want.
func (s registrySite) dialogue(addr string) func(commands, want string) {
	conn, err := net.Dial("tcp", addr)
	s.must(err)
	s.t.Cleanup(func() { conn.Close() })
	text := textproto.NewConn(conn)

	return func(commands, want string) {
		s.t.Helper()
		conn.SetDeadline(time.Now().Add(20 * time.Second))
		s.must(text.PrintfLine("%s", commands))
		for seen := ""; !strings.Contains(seen, "\n"+want); {
			line, err := text.ReadLine()
			if err != nil {
				s.t.Fatalf("%q: want %q, got %v after:%s", commands, want, err, seen)
			}
			seen += "\n" + line
		}
	}
}

func closed(c *imapline.Conn) bool {
	_, err := c.OK("NOOP")
	return err != nil
}

func TestRemovedNodeRefusesLogins(t *testing.T) {
	t.Parallel()
	n, err := loopback.ClaimOrWait()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Release() })
	nntp, dav := n.Host(21)+":1119", n.Host(21)+":8008"
	s := registrySite{harness.Start(t, harness.Options{Net: n, Coordinators: 1, Args: setFlags("f1/nntp.listen="+nntp, "f1/http.listen="+dav,
		"f1/cluster.ready_timeout=1s")}), t}
	open := s.imapAs("", "u1")
	s.must(s.AwaitBackends(t.Context()))
	_, err = s.imapAs("", "cyrus").OK("CREATE user.u1")
	s.must(err)
	mta := s.dialogue(s.Addr("f1", "lmtp"))
	mta("LHLO mta\r\nMAIL FROM:<>\r\nRCPT TO:<u1>\r\nDATA", "354 ")

	s.ctl("node", "remove", "f1", "--yes")
	s.await("f1 confirms", func() bool { return !strings.Contains(s.ctl("node", "removed"), "f1") })
	s.await("the session is closed", func() bool { return closed(open) })

	mta("Subject: late\r\n\r\n.", "451 ")
	mta("MAIL FROM:<>\r\nRCPT TO:<u1>", "451 ")
	lookup, err := net.Dial("tcp", s.Addr("f1", "socketmap"))
	s.must(err)
	defer lookup.Close()
	fmt.Fprint(lookup, "10:mailbox u1,")
	if got, err := bufio.NewReader(lookup).ReadString(','); !strings.Contains(got, ":TEMP ") {
		t.Errorf("socketmap: %q, %v", got, err)
	}

	// All failures are temporary, so that clients keep their passwords and try another frontend.
	plain := plainResponse("", "cyrus")
	s.dialogue(s.Addr("f1", "imap"))("a LOGIN u1 labpass", "a NO [UNAVAILABLE]")
	s.dialogue(s.Addr("f1", "pop3"))("USER u1\r\nPASS labpass", "-ERR [SYS/TEMP]")
	s.dialogue(s.Addr("f1", "sieve"))(fmt.Sprintf(`AUTHENTICATE "PLAIN" %q`, plain), "NO (TRYLATER)")
	s.dialogue(s.Addr("f1", "lmtp"))("LHLO mta\r\nAUTH PLAIN "+plain, "454 ")
	s.dialogue(s.Addr("f1", "mupdate"))(fmt.Sprintf(`a AUTHENTICATE "PLAIN" %q`, plain), "a NO")
	s.dialogue(nntp)("AUTHINFO USER u1\r\nAUTHINFO PASS labpass", "403 ")
	resp, err := http.Get("http://u1:labpass@" + dav + "/dav/calendars/user/u1/")
	s.must(err)
	resp.Body.Close()
	for _, protocol := range []string{"imap", "pop3", "sieve", "lmtp", "mupdate", "nntp", "http"} {
		s.await("the refusal is logged for "+protocol, func() bool { return strings.Contains(s.Logs(1000), `"login not possible" protocol=`+protocol) })
	}

	// It remembers its removal when no coordinator can repeat it.
	s.must(s.Stop("f1"))
	s.must(s.Kill("c1"))
	s.must(s.Start("f1"))
	s.dialogue(s.Addr("f1", "imap"))("a LOGIN u1 labpass", "a NO [UNAVAILABLE]")
}

// ctlWithWarnings is ctl, with standard error.
func (s registrySite) ctlWithWarnings(args ...string) string {
	s.t.Helper()
	bin, err := harness.Binaries()
	s.must(err)
	out, err := exec.CommandContext(s.t.Context(), filepath.Join(bin, "murderctl"), append(args, "--addr", s.Env("C1_ADMIN"))...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%v: %v: %s", args, err, out)
	}
	return string(out)
}

func TestRemovedNodeMissesKeyRotations(t *testing.T) {
	t.Parallel()
	s := registrySite{harness.Start(t, harness.Options{Coordinators: 1, Frontends: 2, Args: setFlags("cluster.ready_timeout=1s")}), t}
	lock := func() string { return s.ctlWithWarnings("user", "lock", "u1", "--reason", "phished", "--force") }
	for _, id := range []string{"f1", "f2"} {
		s.must(s.Stop(id))
		for _, out := range []string{s.ctlWithWarnings("node", "remove", id, "--yes"), lock()} {
			if !strings.Contains(out, "removal not confirmed by") || !strings.Contains(out, id+" at ") {
				t.Errorf("no warning about %s: %s", id, out)
			}
		}
	}
	s.ctl("cluster", "rotate-keys", "--yes")
	s.ctl("cluster", "rotate-keys", "--yes")

	// Alone, it cannot tell its removal from a lost quorum.
	s.must(s.Stop("c1"))
	s.must(s.Start("f1"))
	open := s.imapAs("", "u1")

	s.must(s.Start("c1"))
	s.await("the session is closed", func() bool { return closed(open) })
	s.dialogue(s.Addr("f1", "imap"))("a LOGIN u1 labpass", "a NO [UNAVAILABLE]")
	s.await("f1 confirms", func() bool { return !strings.Contains(s.ctl("node", "removed"), "f1") })

	s.ctl("node", "removed", "--stopped", "f2")
	if out := lock(); strings.Contains(out, "warning") {
		t.Error(out)
	}
}

func TestReloadClosesSessionsThatLostARight(t *testing.T) {
	t.Parallel()
	const reloaded = "msg=reloaded"
	site := registrySite{harness.Start(t, harness.Options{Coordinators: 1, Args: setFlags("users.admins=u1,u2", "users.proxies=u3,u4",
		"lmtp.admins=u5,u6", "lmtp.trusted_networks=[]", "mupdate.identities.slave.password=labpass")}), t}
	cfg, err := config.Load(site.Env("F1_CONFIG"))
	site.must(err)
	s := reloadSite{site, cfg}

	fileAdmin := s.imapAs("", "cyrus")
	lose := []*imapline.Conn{s.imapAs("", "u1"), s.imapAs("u9", "u1"), s.imapAs("u9", "u3")}
	keep := []*imapline.Conn{s.imapAs("", "u2"), s.imapAs("u9", "u2"), s.imapAs("u9", "u4"), s.imapAs("", "u3"), s.imapAs("", "u9"), fileAdmin}
	removedMTA, keptMTA := s.dialogue(s.Addr("f1", "lmtp")), s.dialogue(s.Addr("f1", "lmtp"))
	removedMTA("LHLO mta\r\nAUTH PLAIN "+plainResponse("", "u5"), "235 ")
	keptMTA("LHLO mta\r\nAUTH PLAIN "+plainResponse("", "u6"), "235 ")
	slave := s.dialogue(s.Addr("f1", "mupdate"))
	slave(fmt.Sprintf(`a AUTHENTICATE "PLAIN" %q`, plainResponse("", "slave")), "a OK")
	slave("b UPDATE", "b OK")
	backend, err := mupdateline.Login(s.Addr("f1", "mupdate"), "murder", "labpass")
	s.must(err)
	defer backend.Close()

	cfg.Users.Admins, cfg.Users.Proxies, cfg.LMTP.Admins = []string{"u2"}, []string{"u4"}, []string{"u6"}
	delete(cfg.MUPDATE.Identities, "slave")
	s.save(reloaded)

	for i, c := range lose {
		if !closed(c) {
			t.Errorf("%s: session %d outlasts its right", safety.Violation, i)
		}
	}
	for i, c := range keep {
		if closed(c) {
			t.Errorf("session %d was closed, although it has lost no right", i)
		}
	}
	removedMTA("MAIL FROM:<>", "421 ")
	keptMTA("MAIL FROM:<>", "250 ")
	slave("c NOOP", "* BYE")
	_, err = backend.Do("NOOP")
	s.must(err)

	users, err := os.ReadFile(cfg.Users.File)
	s.must(err)
	s.must(os.WriteFile(cfg.Users.File, bytes.ReplaceAll(users, []byte(":@admin"), nil), 0o600))
	s.await("the users file takes effect without a reload", func() bool { return closed(fileAdmin) })
}

func TestLockedUserCannotBeRenamed(t *testing.T) {
	t.Parallel()
	s := startReloadSite(t)
	s.must(s.AwaitBackends(t.Context()))
	c := s.imapAs("", "cyrus")
	for _, name := range []string{"user.u1", "user.u1.a"} {
		_, err := c.OK("CREATE %s", name)
		s.must(err)
	}
	s.ctl("user", "lock", "u1", "--reason", "phished")

	if _, err := c.OK("RENAME user.u1 user.u2"); err == nil || !strings.Contains(err.Error(), "is locked") {
		t.Fatalf("%s: renaming a locked user: %v", safety.Violation, err)
	}
	_, err := c.OK("RENAME user.u1.a user.u1.b")
	s.must(err)

	s.ctl("user", "lock", "u2", "--reason", "phished")
	_, err = c.OK("RENAME user.u1 user.u2")
	s.must(err)
}
