//go:build cyrus

package balancer

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
	"murder/test/kit/wait"
)

func TestMain(m *testing.M) { harness.Main(m) }

const shipped = "../../deploy/haproxy/haproxy.cfg"

// The last parts of the hosts' addresses.
const (
	frontend1 = 21
	frontend2 = 22
	balancer  = 60
	phone     = 61
)

// ports maps the standard ports to unprivileged ones, on the site's own addresses.
var ports = map[int]string{143: "1143", 993: "1993", 110: "1110", 995: "1995", 4190: "4190", 119: "1119", 563: "1563", 80: "1080", 443: "1443", 24: "2003"}

// site is HAProxy, two frontends and a Cyrus backend with the user jane.
type site struct {
	*harness.Cluster
	net   *loopback.Net
	stats string // HAProxy's socket
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startSite(t *testing.T, settings ...string) *site {
	cyrus.Require(t, "haproxy")
	network, err := loopback.ClaimOrWait()
	check(t, err)
	t.Cleanup(func() { network.Release() })
	s := &site{net: network, stats: filepath.Join(t.TempDir(), "stats")}

	for _, protocol := range []string{"imap", "pop3", "sieve", "nntp", "http", "lmtp"} {
		settings = append(settings, fmt.Sprintf("%s.proxies=[%q]", protocol, network.Host(balancer)))
	}
	for key, port := range map[string]int{"pop3.listen_tls": 995, "nntp.listen": 119, "nntp.listen_tls": 563, "http.listen": 80, "http.listen_tls": 443} {
		settings = append(settings, fmt.Sprintf("f1/%s=[%q]", key, s.addr(frontend1, port)), fmt.Sprintf("f2/%s=[%q]", key, s.addr(frontend2, port)))
	}
	o := cyrus.Options{Net: network, Backends: 1, Users: []string{"jane"}}
	args, err := cyrus.ClusterArgs(o)
	check(t, err)
	for _, setting := range settings {
		args = append(args, "--set", setting)
	}

	s.Cluster = harness.Start(t, harness.Options{Net: network, Coordinators: 1, Frontends: 2, Args: args})
	o.Mupdate = s.Addr("c1", "mupdate")
	backend, err := cyrus.Start(t, o).Backends()[0].IMAP("cyrus")
	check(t, err)
	defer backend.Close()
	_, err = backend.OK("CREATE user.jane")
	check(t, err)
	check(t, s.AwaitBackends(t.Context()))

	s.startHAProxy(t)
	return s
}

// startHAProxy runs the shipped file with its optional ports. Only addresses, paths and the account differ.
func (s *site) startHAProxy(t *testing.T) {
	text, err := os.ReadFile(shipped)
	check(t, err)
	text = regexp.MustCompile(`(?m)^ +(chroot|user|group) .*$`).ReplaceAll(text, nil)
	changes := []string{"# bind", "bind", "/dev/log", "stderr", "/run/haproxy/admin.sock", s.stats,
		"192.0.2.21", s.net.Host(frontend1), "192.0.2.22", s.net.Host(frontend2), "default-server", "default-server source " + s.net.Host(balancer)}
	for port := range ports {
		changes = append(changes, fmt.Sprintf("192.0.2.10:%d ", port), s.addr(balancer, port)+" ")
	}
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	check(t, os.WriteFile(file, []byte(strings.NewReplacer(changes...).Replace(string(text))), 0o600))

	cmd := exec.CommandContext(t.Context(), "haproxy", "-db", "-f", file)
	cmd.SysProcAttr, cmd.Stderr = harness.ChildAttr(), t.Output()
	check(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })

	s.awaitServer(t, "frontend1", "UP,.*L7OK")
	s.awaitServer(t, "frontend2", "UP,.*L7OK")
}

// awaitServer waits until HAProxy's statistics for a server match a pattern.
func (s *site) awaitServer(t *testing.T, name, state string) {
	t.Helper()
	want := regexp.MustCompile("frontends," + name + ",.*," + state)
	wait.NoError(t, time.Minute, func() error {
		conn, err := net.Dial("unix", s.stats)
		if err != nil {
			return err
		}
		defer conn.Close()

		io.WriteString(conn, "show stat\n")
		if got, _ := io.ReadAll(conn); !want.Match(got) {
			return fmt.Errorf("no %s in %s", want, got)
		}
		return nil
	})
}

func (s *site) addr(host, port int) string { return net.JoinHostPort(s.net.Host(host), ports[port]) }

func (s *site) sessions(t *testing.T) []admin.Session {
	var list admin.SessionList
	check(t, s.MurderctlJSON(t.Context(), "c1", &list, "session", "list", "--user", "jane"))
	return list.Sessions
}

// client speaks any line-based protocol.
type client struct {
	t    *testing.T
	tcp  *net.TCPConn
	conn net.Conn
	in   *bufio.Reader
}

func (s *site) dial(t *testing.T, from, to, port int) *client {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(s.net.Host(from))}, KeepAlive: -1}
	conn, err := dialer.DialContext(t.Context(), "tcp", s.addr(to, port))
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return &client{t, conn.(*net.TCPConn), conn, bufio.NewReader(conn)}
}

func (c *client) startTLS() *client {
	c.conn = tls.Client(c.tcp, &tls.Config{InsecureSkipVerify: true})
	c.in.Reset(c.conn)
	return c
}

// do sends a command, unless it is empty, and reads up to a line that starts with want.
func (c *client) do(command, want string) *client {
	c.t.Helper()
	c.conn.SetDeadline(time.Now().Add(90 * time.Second))
	if command != "" {
		io.WriteString(c.conn, command+"\r\n")
	}

	var got []string
	for {
		line, err := c.in.ReadString('\n')
		if err != nil {
			c.t.Fatalf("%q: want %q, got %q: %v", command, want, got, err)
		}
		if strings.HasPrefix(line, want) {
			return c
		}
		got = append(got, line)
	}
}

func (s *site) idle(t *testing.T, host int) *client {
	t.Helper()
	return s.dial(t, phone, host, 993).startTLS().do("a LOGIN jane labpass", "a OK").do("b SELECT INBOX", "b OK").do("c IDLE", "+")
}

func (s *site) deliver(t *testing.T) {
	t.Helper()
	s.dial(t, phone, balancer, 24).do("", "220").do("LHLO mta", "250 ").do("MAIL FROM:<>", "250").do("RCPT TO:<jane>", "250").
		do("DATA", "354").do("Subject: hello\r\n\r\nHello\r\n.", "250").do("QUIT", "221")
}
