//go:build cyrus

package moves

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// editServices changes a server's cyrus.conf, and reloads it.
func editServices(t *testing.T, n *cyrus.Node, pattern, replacement string) {
	t.Helper()
	file := filepath.Join(n.Dir(), "cyrus.conf")
	conf, err := os.ReadFile(file)
	noError(t, err)
	noError(t, os.WriteFile(file, regexp.MustCompile(pattern).ReplaceAll(conf, []byte(replacement)), 0o644))
	noError(t, n.Reload())
}

// The limits are per minute and server, with TLS.
func TestIdlePairLoad(t *testing.T) {
	harness.Long(t)
	const minutes = 1.5 // two rounds of the routine probes
	for _, c := range []struct {
		name, interval           string
		frontends                int
		logins, processes, lines int
		syncs, replicaSyncs      int
	}{
		{"two", "1m", 2, 6, 10, 25, 115, 90},
		{"twenty", "1m", 20, 12, 20, 50, 230, 180},
		{"off", "-1s", 2, 2, 2, 10, 70, 70}, // only the lag is measured
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			papers := cyrus.Issue(t, "*.rig.test", "nobody")
			s := startRelaySite(t,
				harness.Options{Coordinators: 3, Frontends: c.frontends, Args: []string{"--set", "backends.default.tls=starttls",
					"--set", "backends.default.verify=ca", "--set", "backends.default.ca_file=" + papers.File("ca.pem"),
					"--set", "imap.probe_interval=" + c.interval, "--set", "imap.placement=freespace-most"}},
				cyrus.Options{Users: []string{"jane"}, Conf: map[string][]string{
					"": {"tls_server_cert: " + papers.File("server.pem"), "tls_server_key: " + papers.File("server.key")}}})
			s.as(t, s.be1, "cyrus", "CREATE user.jane")
			time.Sleep(65 * time.Second) // the frontends started before Cyrus, and repeat their first queries within a minute

			loads, err := s.rig.MeasureLoad(minutes * 60 * time.Second)
			noError(t, err)
			for name, syncs := range map[string]int{"be1": c.syncs, "be2": c.replicaSyncs} {
				load := loads[name]
				for _, count := range []struct {
					what       string
					got, limit int
				}{
					{"logins", load.Logins, c.logins}, {"new processes", load.Processes, c.processes},
					{"log lines", len(load.Lines), c.lines}, {"errors", len(load.Errors), 0}, {"disk syncs", load.Syncs, syncs},
				} {
					t.Logf("%s: %.1f %s a minute", name, float64(count.got)/minutes, count.what)
					if float64(count.got) > float64(count.limit)*minutes {
						t.Errorf("that is more than %d", count.limit)
					}
				}
				if t.Failed() {
					t.Logf("errors: %q\nlog:\n%s", load.Errors, strings.Join(load.Lines, "\n"))
				}
			}

			// Even without probes, a client learns what the backends can do.
			s.deliver(t, "jane", "first", 250)
			c, err := dialLines(s.Addr("f1", "imap"))
			noError(t, err)
			defer c.Close()
			_, lines := c.ask("a LOGIN jane labpass\r\nb CAPABILITY\r\nc LOGOUT")
			wantText(t, lines, " QRESYNC")
		})
	}
}

// Cyrus's master starts one timsieved after the other, so each connection delays all later ones by 3 s.
func TestSlowServiceStaysUsable(t *testing.T) {
	t.Parallel()
	s := &switchSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 2}, cyrus.Options{Users: []string{"jane"}})}
	s.active, s.standby = s.be1, s.be2
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	logIn := func(frontend string) {
		t.Helper()
		began := time.Now()
		c, err := dialLines(s.Addr(frontend, "sieve"))
		noError(t, err)
		defer c.Close()
		c.ask("")
		status, _ := c.ask(`AUTHENTICATE "PLAIN" "` + base64.StdEncoding.EncodeToString([]byte("\x00jane\x00labpass")) + `"`)
		if !strings.HasPrefix(status, "OK") {
			t.Fatalf("login at %s: %q", frontend, status)
		}
		t.Logf("login at %s after %v", frontend, time.Since(began).Round(100*time.Millisecond))
	}
	awaitVerdict := func(want string) {
		t.Helper()
		pairAwait(t, "be1 is "+want, func() error {
			list, err := pairGet(t, s.pairSite, admin.ListBackends)
			noError(t, err)
			b := list.Backends[0]
			return pairCheck(b.Verdict == want && b.State == admin.BackendUp && b.Health().Service("sieve").Reached == 2, b)
		})
	}
	awaitVerdict(admin.VerdictUp)

	wrapper := filepath.Join(s.be1.Dir(), "slowly")
	noError(t, os.WriteFile(wrapper, []byte("#!/bin/sh\nsleep 3\nexec \"$@\"\n"), 0o755))
	editServices(t, s.be1, `sieve +cmd="`, "${0}"+wrapper+" ")
	for i := range harness.Repeat(4, 8) {
		logIn(fmt.Sprint("f", 1+i%2))
	}
	awaitVerdict(admin.VerdictSlow)
	s.wantDoctor(t, "is slow for ManageSieve")
	out, _ := s.Murderctl(t.Context(), "c1", "doctor") // its output is judged
	if regexp.MustCompile("misconfigured|implicit").Match(out) {
		t.Errorf("doctor:\n%s", out)
	}
	t.Logf("%s", out)

	if status := s.finish(t, s.start(t)); !status.Switched {
		t.Fatalf("no switchover: %+v", status)
	}
	if strings.Contains(s.Logs(1000), "is still working on") {
		t.Error("the hold has waited for a probe")
	}
	logIn("f1")

	editServices(t, s.be1, regexp.QuoteMeta(wrapper+" "), "")
	awaitVerdict(admin.VerdictUp)
}
