//go:build cyrus

package delivery

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/smtp"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/safety"
)

const (
	// smtpSessions is within Postfix's initial_destination_concurrency, so each session's message gets an LMTP connection.
	smtpSessions = 4

	// failoverLimit is below lmtp_rset_timeout (20s), the first timeout that would help Postfix without HAProxy.
	failoverLimit = 18 * time.Second
)

// frontendFault takes f1 out of service.
type frontendFault struct {
	name          string
	begin, repair func(*testing.T)
	graceful      bool
}

func TestSeparateMTA(t *testing.T) {
	cyrus.Require(t, "haproxy", "postfix", "nft")
	if !inOwnNetwork(t) {
		return
	}

	s := startSeparateMTA(t)
	t.Run("other hosts are refused", s.refusesOtherHosts)
	for _, fault := range s.faults() {
		t.Run(fault.name+"-cached", func(t *testing.T) { s.survives(t, fault, false) })
		t.Run(fault.name+"-delivering", func(t *testing.T) { s.survives(t, fault, true) })
	}
	t.Run("no frontend", s.defersWithoutFrontends)
}

func (s *separateMTA) faults() []frontendFault {
	signal := func(sig syscall.Signal) func(*testing.T) {
		return func(t *testing.T) { noError(t, s.cluster.Signal("f1", sig)) }
	}
	nft := func(rules string) func(*testing.T) {
		return func(t *testing.T) { must(t, "nft", rules) }
	}
	kill := func(t *testing.T) { noError(t, s.cluster.Kill("f1")) }
	start := func(t *testing.T) {
		s.awaitStats(t, "lmtp,frontend1,.*,DOWN,")
		s.cluster.Kill("f1") // only waits, unless the process is still exiting
		noError(t, s.cluster.Start("f1"))
	}
	drop := fmt.Sprintf("table ip cut { chain in { type filter hook input priority 0; ip daddr %[1]s drop; ip saddr %[1]s drop; }; }", frontend1Host)

	return []frontendFault{
		{name: "killed", begin: kill, repair: start},
		{name: "hung", begin: signal(syscall.SIGSTOP), repair: signal(syscall.SIGCONT)},
		{name: "unreachable", begin: nft(drop), repair: nft("delete table ip cut")},
		{name: "stopped", begin: signal(syscall.SIGTERM), repair: start, graceful: true},
	}
}

// survives applies a fault while Postfix has connections to f1, which are either idle or waiting for a delivery's result.
func (s *separateMTA) survives(t *testing.T, fault frontendFault, delivering bool) {
	sessions := s.connectToBothFrontends(t)
	logged := len(fileText(t, s.postfix.dir+"/log"))
	batches := []string{"after"}
	release := func() {}
	if delivering {
		release = s.holdDeliveries(t, sessions, "during")
		batches = append(batches, "during")
	}
	s.awaitStats(t, "lmtp,frontend1,0,0,[1-9]", "socketmap,frontend1,0,0,[1-9]") // open connections

	fault.begin(t)
	defer fault.repair(t)
	switch {
	case fault.graceful && delivering:
		s.awaitStats(t, "socketmap,frontend1,.*,DOWN,", "lmtp,frontend1,.*,NOLB,")
		time.Sleep(5 * time.Second) // the deliveries must outlast several health checks, whose timers cannot be advanced
	case fault.graceful:
		s.awaitStats(t, "lmtp,frontend1,.*,DOWN,")
	}

	began := time.Now()
	release()
	submitBatch(t, sessions, "after")
	s.awaitDelivered(t)
	took := time.Since(began).Round(100 * time.Millisecond)
	t.Logf("all mail was delivered after %s", took)
	if took > failoverLimit {
		t.Errorf("the limit is %s", failoverLimit)
	}

	for _, batch := range batches {
		if err := errors.Join(hasBatch(t, s.be1, "alice", batch), hasBatch(t, s.be2, "carol", batch)); err != nil {
			t.Error(safety.If(true), err)
		}
	}
	log := fileText(t, s.postfix.dir+"/log")[logged:]
	if bounced := linesWith(log, "status=bounced"); len(bounced) > 0 {
		t.Error(safety.If(true), bounced)
	}
	if interrupted := strings.Contains(log, "lost connection with"); delivering && interrupted == fault.graceful {
		t.Errorf("deliveries interrupted: %t\n%s", interrupted, log)
	}
}

// connectToBothFrontends fills a new Postfix's connection caches. Each SMTP session has its own connection to the socketmap.
func (s *separateMTA) connectToBothFrontends(t *testing.T) (sessions []*smtp.Client) {
	s.postfix.Stop()
	s.postfix.Start()
	s.awaitStats(t, "(?s)(,frontend[12],[^\n]*,UP,[^\n]*L7OK,.*){4}")

	for range smtpSessions {
		c, err := smtp.Dial(s.smtp())
		noError(t, err)
		t.Cleanup(func() { c.Close() })
		sessions = append(sessions, c)
	}

	release := s.holdDeliveries(t, sessions, "before")
	release()
	s.awaitDelivered(t)
	return sessions
}

// holdDeliveries locks alice's inbox, and returns when a batch has reached carol but still waits for alice.
func (s *separateMTA) holdDeliveries(t *testing.T, sessions []*smtp.Client, batch string) (release func()) {
	dir, err := s.be1.Exec("mbpath", "-m", "user.alice")
	noError(t, err)
	index, err := os.OpenFile(strings.TrimSpace(dir)+"/cyrus.index", os.O_RDWR, 0)
	noError(t, err)
	release = func() { index.Close() }
	t.Cleanup(release)
	noError(t, syscall.FcntlFlock(index.Fd(), syscall.F_SETLKW, &syscall.Flock_t{Type: syscall.F_WRLCK}))

	submitBatch(t, sessions, batch)
	eventually(t, func() error { return hasBatch(t, s.be2, "carol", batch) })
	return release
}

func (s *separateMTA) awaitDelivered(t *testing.T) {
	t.Helper()
	(&postfix{t: t, dir: s.postfix.dir}).awaitEmpty()
}

func batchSubject(t *testing.T, batch string, session int) string {
	return fmt.Sprintf("%s-%s-%d", t.Name(), batch, session)
}

// submitBatch sends one message to alice and carol in each session, concurrently. Even a temporary refusal fails the test.
func submitBatch(t *testing.T, sessions []*smtp.Client, batch string) {
	t.Helper()
	results := make(chan error, len(sessions))
	for i, c := range sessions {
		go func() { results <- submitMessage(c, letter(batchSubject(t, batch, i), "x\r\n")) }()
	}
	for range sessions {
		noError(t, <-results)
	}
}

func submitMessage(c *smtp.Client, message string) error {
	if err := errors.Join(c.Mail("sender@example.net"), c.Rcpt("alice@example.org"), c.Rcpt("carol@example.org")); err != nil {
		return err
	}
	data, err := c.Data()
	if err != nil {
		return err
	}
	io.WriteString(data, message)
	return data.Close()
}

func hasBatch(t *testing.T, backend *cyrus.Node, user, batch string) error {
	all := messages(t, backend, user, "INBOX")
	for i := range smtpSessions {
		if subject := batchSubject(t, batch, i); count(all, "Subject: "+subject+"\r\n") == 0 {
			return fmt.Errorf("%s lacks %s", user, subject)
		}
	}
	return nil
}

func (s *separateMTA) refusesOtherHosts(t *testing.T) {
	const (
		lookup   = "25:mailbox alice@example.org,"
		envelope = "LHLO mta\r\nMAIL FROM:<>\r\nRCPT TO:<alice@example.org>\r\nQUIT\r\n"
	)
	exchange := func(from, to, request string) (string, error) {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		conn, err := dialer.DialContext(t.Context(), "tcp", to)
		if err != nil {
			return "", err
		}
		defer conn.Close()

		conn.SetDeadline(time.Now().Add(time.Minute))
		io.WriteString(conn, request)
		conn.(*net.TCPConn).CloseWrite()
		reply, err := io.ReadAll(conn)
		return string(reply), err
	}

	s.awaitStats(t, "socketmap,FRONTEND,.*OPEN")
	for _, c := range []struct{ port, request, found string }{{":7404", lookup, "OK alice"}, {":24", envelope, "250 2.1.5"}} {
		if _, err := exchange(otherHost, mtaHost+c.port, c.request); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("HAProxy listens on %s: %v", mtaHost+c.port, err)
		}
		for from, want := range map[string]bool{mtaHost: true, otherHost: false} {
			if reply, err := exchange(from, frontend1Host+c.port, c.request); strings.Contains(reply, c.found) != want {
				t.Errorf("from %s to %s: %q, %v", from, c.port, reply, err)
			}
		}
	}

	if reply, err := exchange(otherHost, frontend1Host+":24", envelope); !strings.Contains(reply, "\r\n451 4.7.0") {
		t.Errorf("an unlisted MTA must get a temporary failure: %q, %v", reply, err)
	}
	reply, err := exchange(otherHost, frontend1Host+":7403", "GET /v1/recipients/alice@example.org HTTP/1.0\r\n\r\n")
	if !strings.HasPrefix(reply, "HTTP/1.0 404") {
		t.Errorf("a lookup on the health check's port: %q, %v", reply, err)
	}
}

func (s *separateMTA) defersWithoutFrontends(t *testing.T) {
	sessions := s.connectToBothFrontends(t)
	release := s.holdDeliveries(t, sessions, "queued")
	noError(t, errors.Join(s.cluster.Kill("f1"), s.cluster.Kill("f2")))
	release()
	s.awaitStats(t, "lmtp,BACKEND,.*,DOWN,", "socketmap,BACKEND,.*,DOWN,")

	if reply := fmt.Sprint(submitMessage(sessions[0], letter("refused", "x\r\n"))); !strings.HasPrefix(reply, "451") {
		t.Errorf("%sa new message: %s", safety.IfReply(reply, "451"), reply)
	}
	eventually(t, func() error {
		if queue := must(t, "postqueue", "-c", s.postfix.dir, "-j"); strings.Count(queue, `"deferred"`) != smtpSessions {
			return fmt.Errorf("not all messages are deferred: %s", queue)
		}
		return nil
	})

	noError(t, s.cluster.StartAll([]string{"f1", "f2"}))
	s.awaitStats(t, "lmtp,BACKEND,.*,UP,")
	must(t, "postqueue", "-c", s.postfix.dir, "-f")
	s.awaitDelivered(t)
	noError(t, hasBatch(t, s.be1, "alice", "queued"))
}
