//go:build cyrus

package delivery

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"net/textproto"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/internal/auth"
	"murder/internal/auth/authtest"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

// submission is a site without Cyrus. The frontend f2 serves only the MTA's logins and lookups. Users who are not in the
// users file go to a saslauthd that is down.
type submission struct {
	*world
	issuer      *authtest.Issuer
	appPassword string // alice's, for SMTP only
	addr        string // the MTA's submission port
}

// newSubmission starts it. socket is relative to the world's directory.
func newSubmission(t *testing.T, socket string, prepare func(dir string), flags ...string) *submission {
	cyrus.Require(t, "openssl")
	n, err := loopback.Claim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Release() })
	dir, err := os.MkdirTemp("", "dlv")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &submission{world: &world{net: n, dir: dir}, issuer: authtest.StartIssuer(t), addr: n.Host(60) + ":5587"}

	must(t, "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=mta", "-keyout", dir+"/key.pem", "-out", dir+"/cert.pem")
	must(t, "chmod", "-R", "a+rX", dir)
	prepare(dir)
	var app auth.AppPassword
	s.appPassword, app = auth.NewAppPassword("alice", "phone", "smtp")

	args := []string{"--user", "alice:" + password, "--user", "bob:" + password, "--user", "carol:" + password}
	for _, setting := range append(flags,
		fmt.Sprintf("smtp_auth.socket=%q", filepath.Join(dir, socket)),
		fmt.Sprintf("users.app_passwords=%q", s.write(t, "apps", app.String()+"\n", 0o600)),
		fmt.Sprintf("users.saslauthd=%q", dir+"/no-saslauthd"),
		fmt.Sprintf("users.oidc.test.issuer=%q", s.issuer.URL), `users.oidc.test.audience=["imap"]`,
		`users.pause="10ms"`, "users.failures=3", "users.allow_plaintext=false",
		"imap.listen=[]", "imap.listen_tls=[]", "pop3.listen=[]", "pop3.listen_tls=[]", "sieve.listen=[]", "lmtp.listen=[]", "mupdate.listen=[]") {
		args = append(args, "--set", "f2/"+setting)
	}
	s.cluster = harness.Start(t, harness.Options{Net: n, Coordinators: 1, Frontends: 2, Args: args})
	return s
}

// example returns a file of deploy, for this site. replace are further pairs of strings.
func (s *submission) example(t *testing.T, name string, replace ...string) string {
	text, err := os.ReadFile("../../deploy/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return strings.NewReplacer(append(replace, "127.0.0.1:7404", s.cluster.Addr("f2", "socketmap"))...).Replace(string(text))
}

func (s *submission) murderctl(t *testing.T, args ...string) {
	t.Helper()
	if out, err := s.cluster.Murderctl(t.Context(), "c1", args...); err != nil {
		t.Fatalf("murderctl %v: %v\n%s", args, err, out)
	}
}

// mailClient is a user's SMTP session.
type mailClient struct {
	t *testing.T
	*textproto.Conn
}

// connect opens a session from host 70 of the site's network.
func (s *submission) connect(t *testing.T, encrypt bool) *mailClient {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(s.net.Host(70))}}
	var nc net.Conn
	eventually(t, func() (err error) {
		nc, err = dialer.Dial("tcp", s.addr)
		return err
	})
	t.Cleanup(func() { nc.Close() })
	nc.SetDeadline(time.Now().Add(time.Minute))

	c := &mailClient{t, textproto.NewConn(nc)}
	c.ReadResponse(220)
	c.want("250", "EHLO client.example.net")
	if encrypt {
		c.want("220", "STARTTLS")
		c.Conn = textproto.NewConn(tls.Client(nc, &tls.Config{InsecureSkipVerify: true}))
		c.want("250", "EHLO client.example.net")
	}
	return c
}

// ask returns the reply to a line, or the error in its place.
func (c *mailClient) ask(line string) string {
	c.PrintfLine("%s", line)
	code, text, err := c.ReadResponse(0)
	if err != nil {
		return "closed: " + err.Error()
	}
	return fmt.Sprint(code, " ", text)
}

func (c *mailClient) want(prefix, line string) *mailClient {
	c.t.Helper()
	if got := c.ask(line); !strings.HasPrefix(got, prefix) {
		c.t.Fatalf("%.60s: got %q, want %q", line, got, prefix)
	}
	return c
}

// send returns the first reply that refuses a message, or the one that accepts it.
func (c *mailClient) send() (reply string) {
	for _, line := range []string{"MAIL FROM:<alice@example.org>", "RCPT TO:<someone@example.net>", "DATA", letter("sent", "x\r\n.")} {
		if reply = c.ask(line); reply[0] != '2' && reply[0] != '3' {
			break
		}
	}
	return reply
}

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

func authPlain(user, password string) string { return "AUTH PLAIN " + b64("\x00"+user+"\x00"+password) }

// check runs what is the same for every MTA. temporary is its reply code for a temporary failure of AUTH.
func (s *submission) check(t *testing.T, temporary, log, loggedUser string) {
	t.Run("no login, or no TLS", func(t *testing.T) {
		s.connect(t, false).want("5", authPlain("alice", password))
		if reply := s.connect(t, true).send(); reply[0] != '5' {
			t.Errorf("a message without a login: %s", reply)
		}
	})

	t.Run("credentials", func(t *testing.T) {
		token := s.issuer.Token("one", s.issuer.Claims("alice", map[string]any{"padding": strings.Repeat("x", 3000)}))
		for name, c := range map[string]*mailClient{
			"password":            s.connect(t, true).want("235", authPlain("ALICE", password)),
			"app password":        s.connect(t, true).want("235", authPlain("alice", s.appPassword)),
			"no initial response": s.connect(t, true).want("334", "AUTH PLAIN").want("235", b64("\x00alice\x00"+password)),
			"LOGIN after a cancelled login": s.connect(t, true).want("334", "AUTH PLAIN").want("501", "*").
				want("334", "AUTH LOGIN").want("334", b64("alice")).want("235", b64(password)),
			"token": s.connect(t, true).want("235", "AUTH XOAUTH2 "+b64("user=alice\x01auth=Bearer "+token+"\x01\x01")),
		} {
			if reply := c.send(); !strings.HasPrefix(reply, "250") {
				t.Errorf("%s: %s", name, reply)
			}
		}
		eventually(t, func() error {
			if text, _ := os.ReadFile(log); strings.Count(string(text), loggedUser) != 5 {
				return fmt.Errorf("want 5 messages with %q:\n%s", loggedUser, text)
			}
			return nil
		})
		out, _ := s.cluster.Murderctl(t.Context(), "c1", "user", "status", "alice", "-o", "json") // it fails, because she has no inbox
		if !strings.Contains(string(out), `"smtp"`) || !strings.Contains(string(out), s.net.Host(70)) {
			t.Errorf("the login history lacks the client:\n%s", out)
		}
	})

	t.Run("a source is down", func(t *testing.T) {
		s.connect(t, true).want(temporary, authPlain("dave", password)).want("235", authPlain("alice", password))
	})

	t.Run("lock", func(t *testing.T) {
		idle := s.connect(t, true).want("235", authPlain("Carol", password))
		other := s.connect(t, true).want("235", authPlain("alice", password))
		sending := s.connect(t, true).want("235", authPlain("carol", password)).
			want("250", "MAIL FROM:<carol@example.org>").want("250", "RCPT TO:<someone@example.net>").want("354", "DATA")

		s.murderctl(t, "user", "lock", "carol", "--reason", "phished")
		for c, reply := range map[*mailClient]string{idle: idle.send(), sending: sending.ask(letter("spam", "x\r\n."))} {
			if reply[0] != '5' || !strings.Contains(reply, "may not send mail") {
				t.Errorf("a message after the lock: %s", reply)
			}
			c.want("closed", "NOOP")
		}
		s.connect(t, true).want("535", authPlain("carol", password))
		if reply := other.send(); !strings.HasPrefix(reply, "250") {
			t.Errorf("another user's message: %s", reply)
		}

		s.murderctl(t, "user", "unlock", "carol")
		s.connect(t, true).want("235", authPlain("carol", password))
	})

	t.Run("another account cannot use the socket", func(t *testing.T) {
		socket := strings.TrimSpace(must(t, "find", s.dir, "-type", "s", "-name", "auth*"))
		greeting := `socket(S, AF_UNIX, SOCK_STREAM, 0); connect(S, sockaddr_un($ARGV[0])) or print $!; print scalar <S>`
		out := must(t, "setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "perl", "-MSocket", "-e", greeting, socket)
		if out != "" && out != "Permission denied" {
			t.Errorf("nobody got %q", out)
		}
	})

	t.Run("the frontend restarts", func(t *testing.T) {
		open, waiting := s.connect(t, true).want("235", authPlain("alice", password)), s.connect(t, true)
		if err := s.cluster.Stop("f2"); err != nil {
			t.Fatal(err)
		}
		if reply := open.send(); reply[0] != '4' {
			t.Errorf("a message without the map: %s", reply)
		}
		if err := s.cluster.Start("f2"); err != nil {
			t.Fatal(err)
		}
		waiting.want("235", authPlain("alice", password))
	})
}

// Postfix's submission service runs in its chroot, as on Debian.
func TestSubmissionPostfix(t *testing.T) {
	t.Parallel()
	cyrus.Require(t, "postfix")
	s := newSubmission(t, "postfix/queue/murder/auth", func(dir string) {
		must(t, "install", "-d", "-g", "postfix", "-m", "2750", dir+"/postfix/queue/murder")
	})
	service := s.example(t, "postfix/submission.cf", "submission inet", s.addr+" inet", "/etc/murder/tls", s.dir)
	const settings = "default_transport = discard\nsmtpd_peername_lookup = no\nsmtpd_authorized_xclient_hosts = 127.0.0.0/8\n"
	p := s.startPostfix(t, "127.0.0.1:7404", s.cluster.Addr("f2", "socketmap"),
		"\nmurder ", "\ntlsmgr unix - - n 1000? 1 tlsmgr\n"+service+"murder ", "\nsmtputf8_enable", "\n"+settings+"smtputf8_enable")
	s.check(t, "454", p.dir+"/log", "sasl_username=alice\n")

	t.Run("rate limit", func(t *testing.T) {
		from := func(addr string) *mailClient { // loopback has no limit
			return s.connect(t, true).want("220", "XCLIENT ADDR="+addr).want("250", "EHLO client.example.net")
		}
		for i := range 3 {
			from("192.0.2.1").want("535", authPlain("bob", fmt.Sprint("wrong", i)))
		}
		from("192.0.2.1").want("454", authPlain("bob", password))
		from("192.0.2.2").want("235", authPlain("bob", password))
	})
}

func TestSubmissionExim(t *testing.T) {
	t.Parallel()
	program := eximProgram(t)
	if text, _ := os.ReadFile(program); !strings.Contains(string(text), "dovecot authentication") {
		cyrus.Lacking(t, "an Exim with the dovecot driver, which \"make test-deps\" unpacks into bin/exim")
	}
	s := newSubmission(t, "auth.sock", func(dir string) {
		must(t, "install", "-d", "-o", "4999", "-g", "4999", dir+"/exim")
	}, `smtp_auth.users=["4999"]`)

	host, port := hostPort(t, s.addr)
	example := s.example(t, "exim/submission.conf", "25 : 587", port, "587", port, "/run/murder-mta", s.dir)
	s.write(t, "exim/exim.conf", fmt.Sprintf(`exim_path = %[1]s
spool_directory = %[2]s/exim/spool
log_file_path = %[2]s/exim/%%slog
tls_certificate = %[2]s/cert.pem
tls_privatekey = %[2]s/key.pem
local_interfaces = %[3]s
primary_hostname = mta.example.net
keep_environment =
host_lookup =
queue_only
acl_smtp_rcpt = accept
%[4]s
murder_token:
  driver = dovecot
  public_name = XOAUTH2
  server_socket = %[2]s/auth.sock
  server_set_id = $auth1
`, program, s.dir, host, example), 0o644)

	daemon := exec.Command("unshare", "-m", "sh", "-c", eximScript, "exim", s.dir+"/exim", program, "-bdf")
	daemon.SysProcAttr, daemon.Stderr = harness.ChildAttr(), os.Stderr
	if err := daemon.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		daemon.Process.Signal(syscall.SIGTERM)
		daemon.Wait()
		if log, _ := os.ReadFile(s.dir + "/exim/mainlog"); t.Failed() {
			t.Logf("Exim:\n%s", log)
		}
	})
	s.check(t, "435", s.dir+"/exim/mainlog", ":alice S=")
}
