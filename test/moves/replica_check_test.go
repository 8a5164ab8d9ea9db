//go:build cyrus

package moves

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"murder/cluster/backends/checkup"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// checked returns the results of backend check, one a line, and the number of problems.
func (s *relaySite) checked(t *testing.T, n *cyrus.Node) (text string) {
	t.Helper()
	out, exit := s.Murderctl(t.Context(), s.at, "backend", "check", n.Server, "-o", "json")
	var report checkup.CheckReport
	if err := json.Unmarshal(out, &report); err != nil || len(report.Backends) != 1 || (report.Backends[0].Problems > 0) != (exit != nil) {
		t.Fatalf("backend check: %v, %v: %s", exit, err, out)
	}
	for _, r := range report.Backends[0].Results {
		text += fmt.Sprintf("%s %s: %s -> %s\n", r.Status, r.Check, r.Detail, r.Advice())
	}
	return text + fmt.Sprint("problems: ", report.Backends[0].Problems)
}

// awaitChecked returns when the check of be1 matches all patterns.
func (s *relaySite) awaitChecked(t *testing.T, patterns ...string) {
	t.Helper()
	pairAwait(t, "backend check", func() error {
		text := s.checked(t, s.be1)
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(text) {
				return fmt.Errorf("no %q in:\n%s", pattern, text)
			}
		}
		return nil
	})
}

// misconfigure replaces the line that begins with key until the test ends.
func misconfigure(t *testing.T, n *cyrus.Node, file, key, line string) {
	t.Helper()
	path := filepath.Join(n.Dir(), file)
	restartWith := func(text []byte) {
		noError(t, os.WriteFile(path, text, 0o644))
		noError(t, n.Restart())
	}
	right := must[[]byte](t)(os.ReadFile(path))
	t.Cleanup(func() { restartWith(right) })
	restartWith(regexp.MustCompile(`(?m)^ *`+key+`\b.*$`).ReplaceAll(right, []byte(line)))
}

func TestCheckOfAReplica(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", "namespace.virtdomains=true",
		"--set", "namespace.defaultdomain=rig.test", "--set", "f1/pop3.listen=[]"}}, // Cyrus delays the POP3 test by 3 s
		cyrus.Options{NoPush: true, LeastRights: true, Conf: map[string][]string{
			"":    {"virtdomains: userid"},
			"be1": {"defaultdomain: be1.rig.test"}, "be2": {"defaultdomain: be2.rig.test"}}}) // the realms of their accounts
	planRefused := func(t *testing.T, text string) {
		pairAwait(t, "the plan is refused", func() error {
			_, err := s.Murderctl(t.Context(), s.at, "backend", "switch-over", s.be1.Server)
			return pairCheck(strings.Contains(fmt.Sprint(err), text), err)
		})
	}
	t.Run("healthy", func(t *testing.T) {
		s.awaitChecked(t, "problems: 0", "ok virtdomains", "ok replica:", "ok replication-copy", "sync_log on be2.rig.test cannot be tested",
			"notice replica-mupdate-login: .*ctl_mboxlist -m -w")
		wantText(t, s.checked(t, s.be2), "skipped map: not compared with the map: it is a replica")
	})
	t.Run("virtdomains with another namespace", func(t *testing.T) {
		misconfigure(t, s.be2, "imapd.conf", "altnamespace", "altnamespace: yes\ncrossdomains: yes\nautocreate_quota: 100")
		misconfigure(t, s.be2, "imapd.conf", "unixhierarchysep", "unixhierarchysep: yes")
		wantText(t, s.checked(t, s.be2), "ok virtdomains")
		misconfigure(t, s.be2, "imapd.conf", "virtdomains", "virtdomains: off")
		wantText(t, s.checked(t, s.be2), "notice virtdomains")
	})
	t.Run("virtdomains", func(t *testing.T) {
		s.as(t, s.be1, "cyrus", "CREATE user.kim")
		t.Run("unused", func(t *testing.T) {
			misconfigure(t, s.be2, "imapd.conf", "virtdomains", "virtdomains: off")
			s.awaitChecked(t, "notice replica-virtdomains", "problems: 0")
			planRefused(t, "--yes") // and for no other reason
		})
		s.as(t, s.be1, "cyrus", "CREATE user.lee@example.org")
		s.awaitReplicated(t)
		t.Run("replica", func(t *testing.T) {
			misconfigure(t, s.be2, "imapd.conf", "virtdomains", "virtdomains: off")
			s.awaitChecked(t, "problem replica-virtdomains: .*for be2.rig.test.*virtdomains: userid")
			planRefused(t, "virtdomains")
		})
		t.Run("backend stays in service", func(t *testing.T) {
			misconfigure(t, s.be1, "imapd.conf", "virtdomains", "virtdomains: off")
			s.awaitChecked(t, "problem virtdomains")
			pairAwait(t, "a delivery in the default domain", func() error {
				reply, err := pairDeliver(s.Addr("f1", "lmtp"), "kim", "served")
				return pairCheck(err == nil && reply.Code == 250, reply)
			})
		})
	})
	t.Run("logins", func(t *testing.T) {
		misconfigure(t, s.be2, "imapd.conf", "proxyservers", "proxyservers: other")
		planRefused(t, "backend check be2.rig.test")
		misconfigure(t, s.be2, "imapd.conf", "lmtp_admins", "")
		misconfigure(t, s.be2, "imapd.conf", "mupdate_password", "mupdate_password: wrong")
		if _, err := s.be2.Drift(); err == nil {
			t.Error("ctl_mboxlist -m -w succeeds with a wrong password")
		}
		s.awaitChecked(t, "problem replica-proxy-login: .*proxyservers: murder", "problem replica-lmtp: .*lmtp_admins: murder",
			"problem replica-mupdate-login: .*mupdate_password")
	})
	must[string](t)(s.be2.Drift())
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		t.Run("no csync on "+n.Name, func(t *testing.T) {
			misconfigure(t, n, "cyrus.conf", "csync", "")
			s.awaitChecked(t, "problem replication.*cyrus.conf .in SERVICES on "+n.Server+".*sync_server")
		})
	}
	t.Run("no initial copy", func(t *testing.T) {
		t.Run("before replication", func(t *testing.T) {
			misconfigure(t, s.be1, "imapd.conf", "sync_log", "")
			s.as(t, s.be1, "cyrus", "CREATE user.early")
		})
		s.awaitChecked(t, "problem replication-copy: .*user.early.*sync_client -L -A")
		must[string](t)(s.be1.Exec("sync_client", "-L", "-A"))
		s.awaitChecked(t, "ok replication-copy", "problems: 0")
	})
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		if list := must[string](t)(n.Exec("ctl_mboxlist", "-d")); strings.Contains(list, "absent") {
			t.Errorf("the check has created a mailbox on %s:\n%s", n.Name, list)
		}
	}
	t.Run("fenced", func(t *testing.T) {
		noError(t, s.be1.Stop())
		s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
		s.refused(t, "is fenced", "backend", "check", s.be1.Server)
	})
}
