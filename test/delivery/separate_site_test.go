//go:build cyrus

package delivery

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/manual"
)

const (
	postfixPage     = "../../deploy/postfix/README.md"
	separateHeading = "Run Postfix on another host"

	// The addresses in the manual. They exist only in the test's network namespace.
	frontend1Host = "192.0.2.21"
	frontend2Host = "192.0.2.22"
	mtaHost       = "192.0.2.30"
	otherHost     = "192.0.2.99"
)

// separateMTA is Postfix and HAProxy with the shipped files unchanged, and frontends with the manual's settings.
type separateMTA struct {
	*world
	postfix *postfix
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func fileText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	noError(t, err)
	return string(text)
}

// inOwnNetwork reports whether the test has its own network namespace. If not, it runs the test again in one.
func inOwnNetwork(t *testing.T) bool {
	cyrus.Require(t, "unshare", "ip")
	if os.Getenv("MURDER_OWN_NETWORK") != "" {
		must(t, "ip", "link", "set", "lo", "up")
		return true
	}

	bin, err := harness.Binaries()
	noError(t, err)
	cmd := exec.Command("unshare", "--net", os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "MURDER_OWN_NETWORK=1", "MURDER_BIN="+bin)
	cmd.SysProcAttr, cmd.Stdout, cmd.Stderr = harness.ChildAttr(), t.Output(), t.Output()
	noError(t, cmd.Run())
	return false
}

func startSeparateMTA(t *testing.T) *separateMTA {
	// On loopback this makes the whole prefix local, with mtaHost as the source address.
	must(t, "ip", "address", "add", mtaHost+"/24", "dev", "lo")

	flags := append(frontendFlags(t, "f1", frontend1Host), frontendFlags(t, "f2", frontend2Host)...)
	flags = append(flags, "--set", "f1/node.drain_timeout=30s") // the default, which murderd dev shortens
	s := &separateMTA{world: newWorld(t, options{flags: flags})}

	global := "global\n maxconn 200\n log stderr local0\n stats socket " + s.socket("stats") + "\n"
	file := s.write(t, "haproxy.cfg", global+fileText(t, "../../deploy/haproxy/mta.cfg"), 0o644)
	cmd := exec.CommandContext(t.Context(), "haproxy", "-db", "-dW", "-f", file)
	cmd.SysProcAttr, cmd.Stderr = harness.ChildAttr(), t.Output()
	noError(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })

	s.postfix = s.startPostfix(t)
	s.configurePostfix(t)
	return s
}

// frontendFlags converts the manual's TOML block to flags of murderd dev.
func frontendFlags(t *testing.T, id, host string) (flags []string) {
	block := regexp.MustCompile("(?s)## " + separateHeading + ".*?```toml(.*?)```").FindStringSubmatch(fileText(t, postfixPage))[1]

	section := ""
	for line := range strings.Lines(strings.ReplaceAll(block, frontend1Host, host)) {
		line, _, _ = strings.Cut(line, "#")
		key, value, isSetting := strings.Cut(strings.TrimSpace(line), " = ")
		if isSetting {
			flags = append(flags, "--set", fmt.Sprintf("%s/%s.%s=%s", id, section, key, value))
		} else if key != "" {
			section = strings.Trim(key, "[]")
		}
	}
	return flags
}

func (s *separateMTA) configurePostfix(t *testing.T) {
	// With the default backoff, a deferred message stays in the queue for the rest of the test.
	dir := s.postfix.dir
	must(t, "postconf", "-c", dir, "-X", "queue_run_delay", "minimal_backoff_time", "maximal_backoff_time")

	// Keep connections cached, as a busy Postfix does.
	must(t, "postconf", "-c", dir, "-e", "lmtp_connection_cache_destinations=static:all", "lmtp_connection_cache_time_limit=60s",
		"connection_cache_ttl_limit=60s", "in_flow_delay=0", "smtpd_peername_lookup=no")

	page, err := manual.Read(postfixPage)
	noError(t, err)
	_, err = page.Take(separateHeading) // reloads HAProxy through systemd
	noError(t, err)
	commands, err := page.Take(separateHeading)
	noError(t, err)
	must(t, "env", "MAIL_CONFIG="+dir, "sh", "-ec", commands)
}

// awaitStats waits until each pattern matches a line of HAProxy's statistics.
func (s *separateMTA) awaitStats(t *testing.T, patterns ...string) {
	t.Helper()
	eventually(t, func() error {
		conn, err := net.Dial("unix", s.socket("stats"))
		if err != nil {
			return err
		}
		defer conn.Close()

		io.WriteString(conn, "show stat\n")
		stats, err := io.ReadAll(conn)
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).Match(stats) {
				return fmt.Errorf("no %s in %s", pattern, stats)
			}
		}
		return err
	})
}
