package process

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	api "murder/cluster/admin"
	"murder/internal/config"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
	"murder/test/kit/safety"
)

// awaitSettings waits until doctor's findings about settings are exactly these, as "LEVEL KEY DETAIL".
func (s registrySite) awaitSettings(node string, want ...string) {
	s.t.Helper()
	slices.Sort(want)
	var got []string
	defer func() { s.t.Logf("doctor on %s: %q", node, got) }()

	s.await(fmt.Sprintf("doctor reports %q", want), func() bool {
		out, _ := s.Murderctl(s.t.Context(), node, "doctor", "-o", "json") // it fails if there are findings
		var found []api.Finding
		s.must(json.Unmarshal(out, &found))
		got = nil
		for _, f := range found {
			if f.Kind == "settings" {
				got = append(got, f.Level+" "+f.Subject+" "+strings.TrimPrefix(f.Detail, "differs between nodes: "))
			}
		}
		slices.Sort(got)
		return slices.Equal(got, want)
	})
}

// restartWith changes keys, given as KEY=VALUE.
func (s registrySite) restartWith(node string, settings ...string) {
	s.t.Helper()
	file := s.Env(strings.ToUpper(node) + "_CONFIG")
	cfg, err := config.Load(file)
	s.must(err)
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		s.must(cfg.Set(key, value))
	}

	var text bytes.Buffer
	s.must(cfg.Dump(&text, true, true))
	s.must(os.WriteFile(file, text.Bytes(), 0o600))
	s.must(s.Kill(node))
	s.must(s.Start(node))
}

// mailResult returns the LMTP code and the socketmap's status for an address.
func (s registrySite) mailResult(node, address string) string {
	s.t.Helper()
	c, err := lmtpline.Dial(s.Addr(node, "lmtp"))
	s.must(err)
	defer c.Close()
	replies, err := c.Deliver("Subject: test\r\n\r\ntext\r\n", address)
	s.must(err)

	conn, err := net.Dial("tcp", s.Addr(node, "socketmap"))
	s.must(err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(conn, "%d:mailbox %s,", len("mailbox "+address), address)
	response, err := bufio.NewReader(conn).ReadString(' ')
	s.must(err)
	_, status, _ := strings.Cut(strings.TrimSpace(response), ":")
	return fmt.Sprint(replies[0].Code, " ", status)
}

func setFlags(settings ...string) (args []string) {
	for _, s := range settings {
		args = append(args, "--set", s)
	}
	return args
}

func TestContradictingFrontendDefersMail(t *testing.T) {
	t.Parallel()
	s := registrySite{harness.Start(t, harness.Options{Coordinators: 1, Frontends: 2,
		Args: setFlags("namespace.virtdomains=true", "f1/namespace.defaultdomain=example.org")}), t}
	s.must(s.AwaitBackends(t.Context()))
	_, err := s.imapAs("", "cyrus").OK("CREATE user.u1")
	s.must(err)
	wantDeferred := func(when string) {
		if got := s.mailResult("f2", "u1@example.org"); got != "451 TEMP" {
			t.Errorf("%s: %s: got %s", safety.Violation, when, got)
		}
	}

	wantDeferred("without defaultdomain")
	if got := s.mailResult("f2", "u1"); got != "250 OK" {
		t.Errorf("a known recipient got %s", got)
	}
	const finding = `problem namespace.defaultdomain "example.org" on f1; "" on f2`
	s.awaitSettings("f2", finding)

	s.must(s.Kill("f1"))
	s.restartWith("f2", "lmtp.catchall=u1")
	wantDeferred("with a catchall, while the other frontend is down")
	s.awaitSettings("c1", finding)
	if out, _ := s.Murderctl(t.Context(), "c1", "user", "status", "u1@example.org"); !strings.Contains(string(out), "namespace settings differ") {
		t.Errorf("user status does not name the cause:\n%s", out)
	}

	s.restartWith("f2", "lmtp.catchall=", "namespace.defaultdomain=Example.org")
	s.awaitSettings("c1")
	s.await("unknown users bounce again", func() bool { return s.mailResult("f2", "nobody@example.org") == "550 NOTFOUND" })
}

func TestDoctorComparesSettings(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("u1:{PLAIN}labpass\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := registrySite{harness.Start(t, harness.Options{Frontends: 2, Args: append(setFlags("cluster.voters=5", "c2/cluster.auto_finalize=never",
		"c3/cluster.timing=wan", "c3/mupdate.identities.extra.password=other", "f2/users.file="+users), "--demo-backends", "0")}), t}
	coordinators := []string{
		"problem cluster.voters is 5, but the cluster has only 3 voters",
		`problem cluster.auto_finalize "24h" on c1, c3; "never" on c2`,
		`problem cluster.timing "lan" on c1, c2; "wan" on c3`,
		"problem mupdate.identities version 1 on c1, c2; version 2 on c3",
	}
	s.awaitSettings("f1", append(coordinators, "problem users.file version 1 on f1; version 2 on f2")...)
	s.await("user status names the frontend that lacks an account", func() bool {
		out, _ := s.Murderctl(t.Context(), "c1", "user", "status", "u2")
		return strings.Contains(string(out), "u2 cannot log in: the account is missing on f2")
	})

	original, err := os.ReadFile(filepath.Join(s.Dir, "users"))
	s.must(err)
	s.must(os.WriteFile(users, bytes.Replace(original, []byte("labpass"), []byte("changed"), 1), 0o600))
	s.awaitSettings("c2", append(coordinators, "notice users.file version 1 on f1; version 2 on f2")...)

	lines := strings.Split(string(original)+"# a comment", "\n")
	slices.Reverse(lines)
	s.must(os.WriteFile(users, []byte(strings.Join(lines, "\n")), 0o600))
	s.awaitSettings("c2", coordinators...)
}

// imapAs logs in at f1, for authz unless that is empty.
func (s registrySite) imapAs(authz, user string) *imapline.Conn {
	s.t.Helper()
	c, err := imapline.Dial(s.Addr("f1", "imap"))
	s.must(err)
	s.t.Cleanup(func() { c.Close() })
	_, err = c.OK("AUTHENTICATE PLAIN %s", plainResponse(authz, user))
	s.must(err)
	return c
}

func plainResponse(authz, user string) string {
	return base64.StdEncoding.EncodeToString([]byte(authz + "\x00" + user + "\x00labpass"))
}
