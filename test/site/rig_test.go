package site

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/smtp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
)

// patience bounds every wait, also that for an alert.
const patience = 3 * time.Minute

// site is a copy of deploy/compose with its own project name and ports, so it never touches a site that a user has started.
type site struct {
	t         *testing.T
	ctx       context.Context // ends at an interrupt, so that the site is still removed
	dir       string
	project   string
	image     string
	passwords map[string]string
	tls       *tls.Config
	overrides []string // services for compose.override.yaml
}

func newSite(t *testing.T) *site {
	image := os.Getenv("MURDER_SITE")
	if image == "" {
		t.Skip("MURDER_SITE names no image: make site-check")
	}
	ctx := harness.Interruptible(t)
	// Below the checkout, which Docker can mount also where it runs in a virtual machine.
	dir, err := os.MkdirTemp("../../bin", "site-check-")
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err == nil {
		err = os.CopyFS(dir, os.DirFS("../../deploy/compose"))
	}
	if err != nil {
		t.Fatal(err)
	}
	s := &site{t: t, ctx: ctx, dir: dir, project: "murder-" + filepath.Base(dir), image: image, passwords: map[string]string{}}
	s.override() // replaces the user's own
	t.Cleanup(s.remove)
	return s
}

func (s *site) remove() {
	s.ctx = context.Background()
	if s.t.Failed() {
		logs, _ := s.try("compose", "logs", "--no-color", "--tail", "10")
		s.t.Log(logs)
	}
	if os.Getenv("MURDER_KEEP") != "" {
		s.t.Logf("kept: COMPOSE_PROJECT_NAME=%s %s/site", s.project, s.dir)
		return
	}
	s.must("remove")
	label := "label=com.docker.compose.project=" + s.project
	if left := s.docker("ps", "-aq", "-f", label) + s.docker("volume", "ls", "-q", "-f", label) + s.docker("network", "ls", "-q", "-f", label); left != "" {
		s.t.Errorf("left behind: %s", left)
	}
	os.RemoveAll(s.dir)
}

func (s *site) command(program string, args ...string) (string, error) {
	cmd := exec.CommandContext(s.ctx, program, args...)
	cmd.Env = append(os.Environ(), "COMPOSE_PROJECT_NAME="+s.project, "MURDER_IMAGE="+s.image,
		"SITE_IMAPS=", "SITE_IMAPS2=", "SITE_SIEVE=", "SITE_SMTP=", "SITE_SUBMISSION=", "SITE_CONSOLE=", "SITE_HELPDESK=")
	// Compose must stop with the script, or it creates containers while the site is being removed.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	var stderr bytes.Buffer
	cmd.Stderr, cmd.WaitDelay = &stderr, 5*time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s%s", filepath.Base(program), strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// try runs the site's script.
func (s *site) try(args ...string) (string, error) {
	return s.command(filepath.Join(s.dir, "site"), args...)
}

func (s *site) check(out string, err error) string {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

func (s *site) must(args ...string) string {
	s.t.Helper()
	return s.check(s.try(args...))
}

func (s *site) docker(args ...string) string {
	s.t.Helper()
	return s.check(s.command("docker", args...))
}

func (s *site) container(service string) string {
	s.t.Helper()
	return s.docker("ps", "-aq", "-f", "label=com.docker.compose.project="+s.project, "-f", "label=com.docker.compose.service="+service)
}

func (s *site) address(service, port string) string {
	s.t.Helper()
	return s.docker("port", s.container(service), port)
}

func (s *site) write(name, text string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o644); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) override(services ...string) {
	s.overrides = append(s.overrides, services...)
	s.write("compose.override.yaml", "services:\n  secrets: {}\n"+strings.Join(s.overrides, ""))
}

// up starts the site and returns what it prints.
func (s *site) up() string {
	s.t.Helper()
	out := s.must("up")
	for _, user := range []string{"jane", "ben"} {
		s.passwords[user] = s.must("password", user)
	}
	s.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}
	s.tls.RootCAs.AppendCertsFromPEM([]byte(s.docker("exec", s.container("mta"), "cat", "/etc/postfix/site/frontends.pem")))
	return out
}

func (s *site) step(name string, do func()) {
	s.t.Helper()
	began := time.Now()
	do()
	s.t.Logf("%5.1f s  %s", time.Since(began).Seconds(), name)
}

func (s *site) await(try func() error) {
	s.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(500 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) || s.ctx.Err() != nil {
			s.t.Fatalf("gave up waiting: %v", err)
		}
	}
}

func (s *site) awaitCtl(args ...string) {
	s.t.Helper()
	s.await(func() error {
		_, err := s.try(append([]string{"ctl"}, args...)...)
		return err
	})
}

func ctlJSON[T any](s *site, args ...string) (v T, err error) {
	out, err := s.try(append(append([]string{"ctl"}, args...), "-o", "json")...)
	if err != nil {
		return v, err
	}
	return v, json.Unmarshal([]byte(out), &v)
}

// awaitVoters waits until this many coordinators vote and every node responds, and returns the leader.
func (s *site) awaitVoters(n int) (leader string) {
	s.t.Helper()
	s.await(func() error {
		status, err := ctlJSON[admin.Status](s, "cluster", "status")
		if leader = status.Leader; err == nil && (status.Voters != n || status.VotersUp != n || status.Problem != "" || leader == "") {
			return fmt.Errorf("want %d voters: %+v", n, status)
		}
		return err
	})
	return leader
}

// send gives a message to Postfix.
func send(addr, subject, body string, users ...string) error {
	conn, err := net.DialTimeout("tcp", addr, patience)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience))
	c, err := smtp.NewClient(conn, "localhost")
	if err != nil {
		return err
	}
	return sendOn(c, subject, body, users...)
}

func sendOn(c *smtp.Client, subject, body string, users ...string) error {
	err := c.Mail("sender@example.net")
	for _, user := range users {
		err = errors.Join(err, c.Rcpt(user+"@example.org"))
	}
	if err != nil {
		return err
	}
	w, err := c.Data()
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "Message-ID: <%s@example.net>\r\nSubject: %[1]s\r\n\r\n%s", subject, body)
	return errors.Join(err, w.Close())
}

func (s *site) imap(addr, user string, do func(*imapline.Conn) error) error {
	c, err := imapline.DialTLS(addr, s.tls)
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.OK("LOGIN %s %s", user, s.passwords[user]); err != nil {
		return err
	}
	if err := do(c); err != nil {
		return err
	}
	_, _ = c.Do("LOGOUT")
	return nil
}

// awaitMail waits until a user has exactly one message with this subject, and checks its body.
func (s *site) awaitMail(frontend, user, subject, body string) {
	s.t.Helper()
	addr := s.address(frontend, "993")
	s.await(func() error {
		return s.imap(addr, user, func(c *imapline.Conn) error {
			if _, err := c.OK("EXAMINE INBOX"); err != nil {
				return err
			}
			found, err := c.OK("SEARCH HEADER Message-ID <%s@example.net>", subject)
			words := strings.Fields(strings.Join(found.Lines, " "))
			if err != nil || len(words) != 3 {
				return errors.Join(err, fmt.Errorf("%s searches %s at %s: %q", user, subject, frontend, found.Lines))
			}
			fetched, err := c.OK("FETCH %s BODY.PEEK[TEXT]", words[2])
			if err == nil && !strings.Contains(strings.Join(fetched.Lines, ""), fmt.Sprintf("{%d}\r\n%s", len(body), body)) {
				s.t.Fatalf("%s reads another body of %s at %s", user, subject, frontend)
			}
			return err
		})
	})
}

// roundTrip sends one message to both users, and reads it through both frontends.
func (s *site) roundTrip(subject string) {
	s.t.Helper()
	addr := s.address("mta", "25")
	s.await(func() error { return send(addr, subject, "Hello.\r\n", "jane", "ben") })
	for _, frontend := range []string{"f1", "f2"} {
		for _, user := range []string{"jane", "ben"} {
			s.awaitMail(frontend, user, subject, "Hello.\r\n")
		}
	}
}
