package site

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"path/filepath"
	"strings"

	"murder/test/kit/imapline"
)

// helpDeskCases solves the common requests, each with at most two murderctl commands and no login on a backend.
func (s *site) helpDeskCases() {
	s.step("a new employee needs a mailbox with a quota", s.newEmployee)
	s.step("a message was filed by Sieve", s.filedMessage)
	s.step("a message was discarded", s.discardedMessage)
	s.step("a message was refused for quota", s.fullMailbox)
	s.step("a message was sent to a misspelled address", s.misspelledAddress)
	s.step("a user was deleted by mistake", s.deletedUser)
}

// diagnose repeats a read-only command until it prints all parts, because Postfix delivers in the background.
func (s *site) diagnose(command string, parts ...string) {
	s.t.Helper()
	s.await(func() error {
		out, err := s.try(strings.Fields("ctl " + command)...) // it exits with 1 if it finds a problem
		for _, part := range parts {
			if !strings.Contains(out, part) {
				return fmt.Errorf("murderctl %s does not say %q:\n%s\n%w", command, part, out, err)
			}
		}
		s.t.Logf("murderctl %s\n%s", command, out)
		return nil
	})
}

// asAnna waits until an IMAP command succeeds with this text in its response.
func (s *site) asAnna(command, want string) {
	s.t.Helper()
	addr := s.address("f2", "993")
	s.await(func() error {
		return s.imap(addr, "anna", func(c *imapline.Conn) error {
			reply, err := c.OK("%s", command)
			if err == nil && !strings.Contains(strings.Join(reply.Lines, "\n"), want) {
				return fmt.Errorf("%s: %q lacks %q", command, reply.Lines, want)
			}
			return err
		})
	})
}

func (s *site) mailAnna(subject, body string) {
	s.t.Helper()
	s.check("", send(s.address("mta", "25"), subject, body, "anna"))
}

func (s *site) newEmployee() {
	s.passwords["anna"] = "first-day"
	s.must("ctl", "mailbox", "create", "anna", "--quota", "100K")
	s.check(s.command("bash", "-c", `"$0" ctl f1 user add anna <<<"$1"`, filepath.Join(s.dir, "site"), s.passwords["anna"]))

	s.asAnna("GETQUOTAROOT INBOX", "STORAGE 0 100")
	s.mailAnna("welcome", "Hello.\r\n")
	s.awaitMail("f1", "anna", "welcome", "Hello.\r\n")
}

func (s *site) filedMessage() {
	s.asAnna("CREATE INBOX.Accounting", "")
	s.activate("anna", `require "fileinto"; fileinto "INBOX.Accounting";`)
	s.mailAnna("invoice", "Hello.\r\n")
	s.asAnna("STATUS INBOX.Accounting (MESSAGES)", "MESSAGES 1")
	s.activate("anna", "keep;") // so that only the search can name the folder

	const locate = "trace --locate --to anna --message-id invoice@example.net"
	s.diagnose("trace --from sender@example.net --to anna", "Queue ID", "next: murderctl "+locate)
	s.diagnose(locate, "Accounting")
	s.asAnna("STATUS INBOX.Accounting (UNSEEN)", "UNSEEN 1")
}

func (s *site) discardedMessage() {
	s.activate("anna", "discard;")
	s.mailAnna("offer", "Hello.\r\n")

	s.diagnose("trace offer@example.net --locate", "delivered", `"test" discards`)
	s.diagnose("user status anna", `"test" discards`)
	s.activate("anna", "keep;")
}

func (s *site) fullMailbox() {
	// Cyrus accepts the message that exceeds the quota, and defers the next (lmtp_strict_quota in imapd.conf(5)).
	photos := strings.Repeat("0123456789\r\n", 10_000)
	s.mailAnna("photos", photos)
	s.awaitMail("f1", "anna", "photos", photos)
	s.mailAnna("contract", "Hello.\r\n")

	s.diagnose("trace anna@example.org", "deferred", "Over quota")
	s.must("ctl", "mailbox", "quota", "anna", "1G")

	s.docker("exec", s.container("mta"), "postqueue", "-f") // Postfix would retry within a minute
	s.awaitMail("f1", "anna", "contract", "Hello.\r\n")
}

func (s *site) misspelledAddress() {
	if err := send(s.address("mta", "25"), "typo", "", "anan"); err == nil {
		s.t.Fatal("Postfix accepted mail for an unknown user")
	}
	s.diagnose("trace anna@example.org", "refused  anan@example.org")
}

func (s *site) deletedUser() {
	s.must("ctl", "mailbox", "delete", "anna", "--yes") // the mistake

	s.diagnose("user status anna", "deleted", "murderctl mailbox undelete")
	s.must("ctl", "mailbox", "undelete", "anna", "--yes")

	s.asAnna("STATUS INBOX.Accounting (MESSAGES)", "MESSAGES 1")
	s.awaitMail("f1", "anna", "welcome", "Hello.\r\n")
}

func (s *site) useHelpDeskRole() {
	cert := s.docker("run", "--rm", "--network", "none", "-v", s.project+"_etc-coordinator:/etc/murder:ro", "murder-mail:2", "cat", "/etc/murder/tls/cert.pem")
	s.tls.RootCAs.AppendCertsFromPEM([]byte(cert))
	jar, _ := cookiejar.New(nil)
	client := http.Client{Transport: &http.Transport{TLSClientConfig: s.tls}, Jar: jar, Timeout: patience}
	defer client.CloseIdleConnections()

	base := "https://" + s.address("c1", "7405")
	post := func(path string, form url.Values, want string) {
		resp, err := client.PostForm(base+path, form)
		s.check("", err)
		defer resp.Body.Close()
		if page, err := io.ReadAll(resp.Body); err != nil || !strings.Contains(string(page), want) {
			s.t.Fatalf("%s %s: want %q: %v: %s", path, resp.Status, want, err, page)
		}
	}

	post("/login", url.Values{"user": {"helpdesk"}, "password": {s.must("password", "helpdesk")}}, "on c1, help desk")
	post("/quota", url.Values{"name": {"anna"}, "limit": {"2G"}}, "2 GiB")
	s.asAnna("GETQUOTAROOT INBOX", " 2097152")
	post("/lock", url.Values{"user": {"Cyrus@example.org"}, "reason": {"test"}}, "cyrus is an administrator")
	post("/lock", url.Values{"user": {"postfix"}, "reason": {"test"}}, "postfix is a service account")
}
