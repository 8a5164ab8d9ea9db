//go:build cyrus

package cyrus

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/backends/checkup"
	"murder/internal/backendcheck"
	"murder/internal/cyrusconf"
)

// newDocumented starts a Murder whose backends have the imapd.conf lines and the deny entry of docs/reference/backend-manual-setup.md.
func newDocumented(t *testing.T, backends int, flags ...string) *murder {
	t.Helper()
	p := Issue(t, "*.rig.test", "nobody")
	flags = append(flags, "--set", "backends.default.tls=starttls", "--set", "backends.default.verify=ca",
		"--set", "backends.default.ca_file="+p.File("ca.pem"))
	for i := 1; i <= 3; i++ {
		flags = append(flags, "--set", fmt.Sprintf("c%d/move.authname=mover", i),
			"--mupdate-backend", fmt.Sprintf("be%d:labpass=be%[1]d.rig.test", i))
	}
	m := newMurder(t, Options{Backends: backends, NoPush: true, Users: []string{"mover", "u1", "u2", "u3", "u4"}}, flags...)
	m.ours(t)
	for _, n := range m.Backends() {
		s := n.server()
		s.MUPDATEServer, s.MUPDATE.Name = n.mupdate(), n.Name
		s.Admin = cyrusconf.Login{Name: "mover", Password: m.Password()}
		s.TLS = cyrusconf.TLS{Cert: p.File("server.pem"), Key: p.File("server.key")}
		setOptions(t, n, strings.Split(strings.TrimSpace(cyrusconf.RenderOptions(s.Options())), "\n")...)
		runTool(t, n, "cyr_deny", "mover")
		restartBackend(t, n)
	}
	m.awaitBackends(t)
	return m
}

func runTool(t *testing.T, n *Node, tool string, args ...string) {
	t.Helper()
	if _, err := n.Exec(tool, args...); err != nil {
		t.Fatal(err)
	}
}

func restartBackend(t *testing.T, n *Node) {
	t.Helper()
	if err := n.Restart(); err != nil {
		t.Fatal(err)
	}
}

func editFile(t *testing.T, path string, change func(string) string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, []byte(change(string(text))), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// setOptions replaces lines of imapd.conf by their key. A key without a value removes its line.
func setOptions(t *testing.T, n *Node, lines ...string) {
	t.Helper()
	editFile(t, filepath.Join(n.dir, "imapd.conf"), func(text string) string {
		for _, line := range lines {
			key, value, _ := strings.Cut(line, ":")
			if text = regexp.MustCompile(`(?m)^`+key+`:.*\n`).ReplaceAllString(text, ""); value != "" {
				text += line + "\n"
			}
		}
		return text
	})
}

// checkBackend runs murderctl backend check for be1 on a node, and verifies the exit code.
func (m *murder) checkBackend(t *testing.T, node string) checkup.CheckedBackend {
	t.Helper()
	out, exit := m.cluster.Murderctl(t.Context(), node, "backend", "check", "be1.rig.test", "-o", "json")
	var report checkup.CheckReport
	if err := json.Unmarshal(out, &report); err != nil || len(report.Backends) != 1 || report.Only != "" {
		t.Fatalf("backend check: %v, %v: %s", exit, err, out)
	}
	if b := report.Backends[0]; (b.Problems > 0) != (exit != nil) {
		t.Errorf("%d problems, but the exit status is %v", b.Problems, exit)
	}
	return report.Backends[0]
}

// backendProblems returns what doctor says about be1.
func (m *murder) backendProblems(t *testing.T) (text string) {
	t.Helper()
	out, _ := m.cluster.Murderctl(t.Context(), "c1", "doctor", "-o", "json") // exits with 1 if there is a problem
	var all []admin.Finding
	if err := json.Unmarshal(out, &all); err != nil {
		t.Fatalf("doctor: %v in %q", err, out)
	}
	for _, f := range all {
		if f.Kind == "backend" && f.Subject == "be1.rig.test" {
			text += f.Detail + " -> " + f.Next + "\n"
		}
	}
	return text
}

func setPassword(t *testing.T, n *Node, password string, args ...string) {
	t.Helper()
	cmd := exec.Command("saslpasswd2", append([]string{"-p", "-f", filepath.Join(n.dir, "conf/sasldb2")}, args...)...)
	cmd.Stdin = strings.NewReader(password)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("saslpasswd2: %v: %s", err, out)
	}
}

// Each misconfiguration gives its line, in the check and in doctor, and applying what was printed cures it.
func TestBackendCheck(t *testing.T) {
	t.Parallel()
	m := newDocumented(t, 1, "--set", "f1/pop3.listen=[]") // Cyrus delays the POP3 test by 3 s
	be := m.Node("be1")
	ok(t, signOn(t, be, m.Admin()), "CREATE user.u1")
	conf, err := os.ReadFile(filepath.Join(be.dir, "imapd.conf"))
	if err != nil {
		t.Fatal(err)
	}
	value := func(key string) string {
		return regexp.MustCompile(`(?m)^` + key + `: (.*)$`).FindStringSubmatch(string(conf))[1]
	}
	site := strings.NewReplacer("/etc/cyrus/cert.pem", value("tls_server_cert"), "/etc/cyrus/key.pem", value("tls_server_key"),
		"PASSWORD", m.Password(), "IDENTITY", "be1", "COORDINATORS:3905", be.mupdate())
	apply := func(t *testing.T, fix backendcheck.Fix) {
		switch text := site.Replace(strings.Join(fix.Lines, "\n")); fix.File {
		case backendcheck.ImapdConf:
			setOptions(t, be, strings.Split(text, "\n")...)
		case backendcheck.CyrusConf: // the rig's servers have their own configuration file and address
			text = strings.Replace(text, `" listen="`, fmt.Sprintf(` -C %s/imapd.conf" listen="%s:`, be.dir, be.Host), 1)
			editFile(t, filepath.Join(be.dir, "cyrus.conf"), func(s string) string { return strings.Replace(s, "SERVICES {\n", "SERVICES {\n"+text+"\n", 1) })
		case backendcheck.Shell:
			setPassword(t, be, m.Password(), strings.Fields(text)[1:]...)
		case backendcheck.MurderdTOML:
			for _, id := range m.cluster.Nodes() {
				editFile(t, m.cluster.Env(strings.ToUpper(id)+"_CONFIG"), func(s string) string { return strings.Replace(s, fix.Lines[0], text, 1) })
				if err := m.cluster.Signal(id, syscall.SIGHUP); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	stranger := Issue(t, "backend.rig.test", "nobody")
	for i, c := range []struct {
		name, want string
		options    []string
		noService  string
		password   string // of this account changes
		unusable   bool
	}{
		{name: "no certificate", options: []string{"tls_server_cert:", "tls_server_key:"}, want: "tls_server_cert: /etc/cyrus/cert.pem", unusable: true},
		{name: "no mechanism", options: []string{"sasl_mech_list: LOGIN"}, want: "sasl_mech_list: PLAIN", unusable: true},
		{name: "wrong password", password: "murder", want: "saslpasswd2 -c -u be1.rig.test murder", unusable: true},
		{name: "not a proxy", options: []string{"proxyservers: other"}, want: "proxyservers: murder", unusable: true},
		{name: "may not deliver", options: []string{"lmtp_admins:"}, want: "lmtp_admins: murder", unusable: true},
		{name: "no LMTP", noService: "lmtp", want: `lmtp cmd="lmtpd" listen="2003"`, unusable: true},
		{name: "no Sieve", noService: "sieve", want: `sieve cmd="timsieved" listen="4190"`},
		{name: "servername", options: []string{"servername: other.rig.test"}, want: "servername: be1.rig.test", unusable: true},
		{name: "separator", options: []string{"unixhierarchysep: yes"}, want: "unixhierarchysep: no", unusable: true},
		{name: "altnamespace", options: []string{"altnamespace: yes"}, want: "altnamespace: no", unusable: true},
		{name: "subscriptions", options: []string{"allowallsubscribe:"}, want: "allowallsubscribe: yes"},
		{name: "moves", options: []string{"allowusermoves:"}, want: "allowusermoves: yes"},
		{name: "mover is no admin", options: []string{"admins: cyrus"}, want: "admins: mover"},
		{name: "no MUPDATE server", options: []string{"mupdate_server:"}, want: "mupdate_server: COORDINATORS:3905"},
		{name: "MUPDATE password", options: []string{"mupdate_password: wrong"}, want: "mupdate_password: PASSWORD"},
		{name: "MUPDATE identity", options: []string{"mupdate_authname: typo", "mupdate_username: typo"}, want: "mupdate_authname: IDENTITY"},
		{name: "untrusted certificate", options: []string{"tls_server_cert: " + stranger.File("server.pem"), "tls_server_key: " + stranger.File("server.key")},
			want: `verify = "pin"`, unusable: true},
	} {
		node := []string{"c2", "f1"}[i%2]
		passed := t.Run(c.name, func(t *testing.T) {
			setOptions(t, be, c.options...)
			if c.noService != "" {
				editFile(t, filepath.Join(be.dir, "cyrus.conf"), func(s string) string {
					return regexp.MustCompile(`(?m)^ *`+c.noService+` .*\n`).ReplaceAllString(s, "")
				})
			}
			if c.password != "" {
				setPassword(t, be, "changed", "-c", "-u", be.Server, c.password)
			}
			restartBackend(t, be)
			_, _ = be.Drift() // a MUPDATE login, which some cases refuse
			b := m.checkBackend(t, node)
			at := slices.IndexFunc(b.Results, func(r backendcheck.Result) bool {
				return r.Status == backendcheck.Problem && len(r.Fixes) > 0 && slices.Contains(cure(r).Lines, c.want)
			})
			if at < 0 {
				t.Fatalf("no problem with the line %q: %+v", c.want, b.Results)
			}
			if said := m.backendProblems(t); !strings.Contains(said, c.want) {
				t.Errorf("doctor lacks %q:\n%s", c.want, said)
			}
			list, err := m.cluster.Murderctl(t.Context(), "c1", "backend", "list")
			if err != nil || c.unusable && regexp.MustCompile(`be1.* up `).Match(list) {
				t.Errorf("listed as up: %v\n%s", err, list)
			}

			apply(t, cure(b.Results[at]))
			restartBackend(t, be)
			inStep(t, be)
			eventually(t, func() error { // a reload takes a moment
				if b := m.checkBackend(t, node); b.Problems > 0 {
					return fmt.Errorf("not cured: %+v", b.Results)
				}
				if said := m.backendProblems(t); said != "" {
					return fmt.Errorf("doctor still says:\n%s", said)
				}
				return nil
			})
		})
		if !passed {
			return // later cases would inherit the fault
		}
	}
	if rows := m.rows(t, m.nodes[0], ""); len(rows) != 1 {
		t.Errorf("the checks have changed the map: %v", rows)
	}
}

// Nobody has to run the check: a backend without STARTTLS is named by doctor and in the log, with the lines to change.
func TestUnusableBackendIsReported(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{Backends: 1}, "--set", "backends.default.tls=starttls")
	cluster := m.ours(t)
	eventually(t, func() error {
		said := m.backendProblems(t)
		for _, want := range []string{"STARTTLS is not offered", "backends.default.tls", "tls_server_cert: "} {
			if !strings.Contains(said+cluster.Logs(100), want) || !strings.Contains(said, "tls_server_cert: ") {
				return fmt.Errorf("%q is missing; doctor says:\n%s", want, said)
			}
		}
		return nil
	})
	if list, err := cluster.Murderctl(t.Context(), "c1", "backend", "list"); err != nil || !strings.Contains(string(list), "imap misconfigured") {
		t.Errorf("backend list: %v\n%s", err, list)
	}
}

// cure returns the first fix that does more than show Cyrus's log.
func cure(r backendcheck.Result) backendcheck.Fix {
	if strings.HasPrefix(r.Fixes[0].Text(), "journalctl") {
		return r.Fixes[1]
	}
	return r.Fixes[0]
}
