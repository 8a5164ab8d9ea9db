package bench

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"murder/internal/auth"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

// authClient is an MTA's connection to an authentication service.
type authClient struct {
	net.Conn
	lines *bufio.Scanner
}

// mtaPID is unique, because Dovecot closes an older connection with the same process ID.
var mtaPID atomic.Int32

func dialAuth(socket string) (*authClient, error) {
	nc, err := net.Dial("unix", socket)
	if err != nil {
		return nil, err
	}
	c := &authClient{nc, bufio.NewScanner(nc)}
	fmt.Fprintf(c, "VERSION\t1\t0\nCPID\t%d\n", mtaPID.Add(1))
	for c.lines.Scan() {
		if c.lines.Text() == "DONE" {
			return c, nil
		}
	}
	c.Close()
	return nil, errors.Join(fmt.Errorf("no handshake at %s", socket), c.lines.Err())
}

func (c *authClient) login(id int, user, password string) error {
	fmt.Fprintf(c, "AUTH\t%d\tPLAIN\tservice=smtp\tnologin\tlip=192.0.2.1\trip=198.51.100.%d\tsecured\tresp=%s\n",
		id+1, id%250+1, base64.StdEncoding.EncodeToString([]byte("\x00"+user+"\x00"+password)))
	if !c.lines.Scan() || !strings.HasPrefix(c.lines.Text(), "OK\t") {
		return errors.Join(fmt.Errorf("login of %s: %q", user, c.lines.Text()), c.lines.Err())
	}
	return nil
}

// How many logins of an MTA does a frontend check, compared with Dovecot's own service? Both read the same file, and
// neither caches. Postfix keeps its connection, and Exim opens one for each login.
func BenchmarkSMTPAuth(b *testing.B) {
	const accounts, clients = 1000, 8
	dir, err := os.MkdirTemp("", "auth") // Dovecot's own user must get in
	if err != nil {
		b.Fatal(err)
	}
	defer os.RemoveAll(dir)

	secret, app := auth.NewAppPassword("", "", "")
	crypt, err := exec.Command("openssl", "passwd", "-6", secret).Output()
	if err != nil {
		b.Fatal(err)
	}
	var file strings.Builder
	for i := range accounts {
		fmt.Fprintf(&file, "ssha256-%d:%s\n", i, strings.Trim(app.String(), ":"))
		fmt.Fprintf(&file, "sha512-crypt-%d:{SHA512-CRYPT}%s", i, crypt)
	}
	users := filepath.Join(dir, "users")
	if err := errors.Join(os.Chmod(dir, 0o755), os.WriteFile(users, []byte(file.String()), 0o644)); err != nil {
		b.Fatal(err)
	}

	hosts, err := loopback.Claim()
	if err != nil {
		b.Fatal(err)
	}
	defer hosts.Release()
	dovecot := peer{"dovecot", "dovecot", func(own, addr, _, _ string) ([]string, error) {
		return startDovecotAuth(own, addr, users, filepath.Join(dir, "dovecot"))
	}}
	servers, stop, err := runPeers([]peer{dovecot}, "", "VERSION", func(int) string { return hosts.Host(90) })
	defer stop()
	if err != nil {
		b.Fatal(err)
	}
	cluster := harness.Start(b, harness.Options{Coordinators: 1, Args: []string{
		"--set", fmt.Sprintf("f1/users.file=%q", users), "--set", fmt.Sprintf("f1/smtp_auth.socket=%q", filepath.Join(dir, "ours"))}})
	servers = append(servers, target{name: "ours", pid: cluster.PID("f1")})

	for _, scheme := range []string{"ssha256", "sha512-crypt"} {
		login := func(c *authClient, n int) error { return c.login(n, fmt.Sprint(scheme, "-", n%accounts), secret) }
		for _, server := range servers {
			dial := func(int) (*authClient, error) { return dialAuth(filepath.Join(dir, server.name)) }
			run := func(mta string, load func(*testing.B)) {
				b.Run(scheme+"/"+mta+"/server="+server.name, func(b *testing.B) {
					before := cpuOf(server.pid)
					load(b)
					b.ReportMetric(float64((cpuOf(server.pid)-before).Microseconds())/float64(b.N), "cpu-µs/login")
				})
			}
			run("postfix", func(b *testing.B) {
				measure(b, clients, dial, func(c *authClient) { c.Close() }, login)
			})
			run("exim", func(b *testing.B) {
				measure(b, clients, func(i int) (int, error) { return i, nil }, func(int) {}, func(_, n int) error {
					c, err := dial(n)
					if err != nil {
						return err
					}
					defer c.Close()
					return login(c, n)
				})
			})
		}
	}
}

// startDovecotAuth runs only the authentication service, with its defaults. addr shows when it is ready.
func startDovecotAuth(dir, addr, users, socket string) ([]string, error) {
	host, port, _ := net.SplitHostPort(addr)
	conf := filepath.Join(dir, "conf")
	text := fmt.Sprintf(`protocols = none
listen = %[1]s
base_dir = %[3]s/run
state_dir = %[3]s/state
log_path = %[3]s/log
default_login_user = nobody
default_internal_user = daemon
default_internal_group = daemon
ssl = no
passdb {
  driver = passwd-file
  args = %[4]s
}
service auth {
  inet_listener {
    port = %[2]s
  }
  unix_listener %[5]s {
  }
}
`, host, port, dir, users, socket)
	return []string{"-F", "-c", conf}, os.WriteFile(conf, []byte(text), 0o644)
}
