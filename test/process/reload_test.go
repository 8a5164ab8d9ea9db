package process

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"murder/internal/config"
	"murder/internal/tlsconf/certtest"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/safety"
)

// reloadSite edits and reloads the configuration of the frontend f1.
type reloadSite struct {
	registrySite
	cfg *config.Config
}

func startReloadSite(t *testing.T) reloadSite {
	t.Helper()
	s := registrySite{harness.Start(t, harness.Options{Coordinators: 1, Args: []string{"--set", `users.pause="0s"`}}), t}
	cfg, err := config.Load(s.Env("F1_CONFIG"))
	s.must(err)
	return reloadSite{s, cfg}
}

// write reloads a file, and waits for the log message that ends the reload.
func (s reloadSite) write(text []byte, message string) {
	s.t.Helper()
	count := func() int { return strings.Count(s.Logs(10000), message) }
	before := count()
	s.must(os.WriteFile(s.Env("F1_CONFIG"), text, 0o600))
	s.must(s.Signal("f1", syscall.SIGHUP))
	s.await("the log says "+message, func() bool { return count() > before })
}

func (s reloadSite) save(message string) {
	s.t.Helper()
	var text bytes.Buffer
	s.must(s.cfg.Dump(&text, true, true))
	s.write(text.Bytes(), message)
}

func (s reloadSite) actsForOthers(user string) bool {
	s.t.Helper()
	c, err := imapline.Dial(s.Addr("f1", "imap"))
	s.must(err)
	_, err = c.OK("AUTHENTICATE PLAIN %s", base64.StdEncoding.EncodeToString([]byte("u9\x00"+user+"\x00labpass")))
	s.must(c.Close())
	return err == nil
}

func (s reloadSite) awaitDoctor(text string, reported bool) {
	s.t.Helper()
	s.await("doctor is right about "+text, func() bool {
		out, _ := s.Murderctl(s.t.Context(), "c1", "doctor", "-o", "json") // it fails if there are findings
		return len(out) > 0 && strings.Contains(string(out), text) == reported
	})
}

func (s reloadSite) wantReloadMetric(want float64) {
	s.t.Helper()
	metrics, err := s.Metrics(s.t.Context(), "f1")
	if got, ok := metrics["murder_config_last_reload_successful"]; !ok || got != want {
		s.t.Errorf("murder_config_last_reload_successful is %v, want %v (%v)", got, want, err)
	}
}

func TestReloadAppliesOrReports(t *testing.T) {
	t.Parallel()
	s := startReloadSite(t)
	const succeeded, failed = "msg=reloaded", "configuration reload failed"
	s.cfg.Users.Admins, s.cfg.Users.Proxies = []string{"U1"}, []string{"u2"}
	s.cfg.IMAP.MaxPerUser += 7
	s.cfg.TLS.CertFile = certtest.Write(t, filepath.Join(t.TempDir(), "new.pem"), certtest.Issue(t, nil, "renewed", 90))
	s.cfg.TLS.KeyFile = s.cfg.TLS.CertFile
	s.save(succeeded)
	if !s.actsForOthers("u1") || !s.actsForOthers("u2") {
		t.Fatal("the new administrator and proxy cannot log in for another user")
	}
	conn, err := tls.Dial("tcp", s.Addr("f1", "imaps"), &tls.Config{InsecureSkipVerify: true})
	s.must(err)
	if name := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; name != "renewed" {
		t.Errorf("the certificate for %s is still served", name)
	}
	conn.Close()
	if log := s.Logs(10000); !strings.Contains(log, "keys=imap.max_per_user") {
		t.Errorf("the log does not name the key that needs a restart:\n%s", log)
	}
	s.awaitDoctor("need a restart: imap.max_per_user", true)

	s.write([]byte("[users\n"), failed)
	s.write([]byte("# Managed by Ansible\n[node]\nrole = 'frontend'\n"), failed)
	s.cfg.Users.Admins, s.cfg.Users.Proxies = nil, nil
	s.cfg.Backends.Default.CAFile = filepath.Join(t.TempDir(), "ca.pem")
	s.must(os.WriteFile(s.cfg.Backends.Default.CAFile, []byte("no certificate"), 0o600))
	s.save(failed)
	if out, err := exec.CommandContext(t.Context(), binary(t), "config", "check", "--config", s.Env("F1_CONFIG")).CombinedOutput(); err == nil {
		t.Errorf("config check accepts what the reload refuses: %s", out)
	}
	if !s.actsForOthers("u1") {
		t.Error("a failed reload was applied in part")
	}
	s.awaitDoctor("the last reload failed", true)
	s.wantReloadMetric(0)

	s.cfg.Backends.Default.CAFile = ""
	s.cfg.IMAP.MaxPerUser -= 7
	s.save(succeeded)
	if s.actsForOthers("u1") || s.actsForOthers("u2") {
		t.Error(safety.Violation, "a removed administrator or proxy can still log in for another user")
	}
	s.awaitDoctor(`"configuration"`, false)
	s.wantReloadMetric(1)

	s.must(os.Rename(s.cfg.Users.File, s.cfg.Users.File+".away"))
	s.awaitDoctor("logins use the earlier contents", true)
	s.must(os.Rename(s.cfg.Users.File+".away", s.cfg.Users.File))
	s.awaitDoctor(`"configuration"`, false)
}
