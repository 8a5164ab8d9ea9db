package commands

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"unicode/utf8"

	"murder/cluster/admin"
)

// monitoredSite has the node c1 and the backend be1.
type monitoredSite struct {
	found   []admin.Finding
	surveys atomic.Int32
}

func (s *monitoredSite) IsBackend(name string) bool { return name == "be1" }

func (s *monitoredSite) Findings(context.Context) []admin.Finding {
	s.surveys.Add(1)
	return s.found
}

func (s *monitoredSite) Status(context.Context) admin.Status {
	return admin.Status{Node: "c1", Voters: 1, VotersUp: 1, Nodes: []admin.NodeStatus{{ID: "c1", Mailboxes: 7}}}
}

func (s *monitoredSite) serve(t *testing.T) (local, public string) {
	api := admin.NewHandler(admin.SiteHealthRoutes(s))
	with := func(access admin.Access) string {
		return serveFunc(t, func(w http.ResponseWriter, r *http.Request) {
			api.ServeHTTP(w, r.WithContext(admin.WithCaller(r.Context(), admin.Caller{Access: access})))
		})
	}
	return with(admin.AccessLocal), with(admin.AccessPublic)
}

func serveFunc(t *testing.T, f http.HandlerFunc) string {
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	return server.URL
}

// wantPlugin checks the rules for all plugin output, and returns it.
func wantPlugin(t *testing.T, addr, command string, want int, text string) string {
	t.Helper()
	code, out, stderr := ctlRun(t, "", append([]string{"--addr", addr}, strings.Fields(command)...)...)
	summary, long, _ := strings.Cut(out, "\n")
	prefix := "MURDER " + []string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[want] + " - "
	wellFormed := strings.HasPrefix(summary, prefix) && strings.Count(summary, "|") <= 1 && !strings.ContainsAny(long, "|<\r") &&
		len(out) < 1024 && utf8.ValidString(out)
	if code != want || stderr != "" || !wellFormed || !strings.Contains(out, text) {
		t.Errorf("%s: exit %d, want %d and %q:\n%s%s", command, code, want, text, out, stderr)
	}
	return out
}

func TestNagiosVerdictIsTheSameForAllCallers(t *testing.T) {
	notice := admin.Finding{Level: admin.LevelNotice, Urgency: admin.UrgencyNote, Kind: "secret"}
	conflict := admin.Finding{Level: admin.LevelProblem, Urgency: admin.UrgencyToday, Kind: "conflict",
		Subject: "user.secret", Detail: "secret", Impact: "secret", Names: []string{"secret"},
		Diagnosis: admin.Diagnose("secret", "secret", admin.Run("secret"))}
	outage := admin.Finding{Level: admin.LevelProblem, Urgency: admin.UrgencyNow, Kind: "backend", Subject: "be1", Detail: "secret", Outage: true, Users: 2}

	for code, c := range []struct {
		found         []admin.Finding
		status        int
		local, public string
	}{
		{[]admin.Finding{notice}, 200, "no problems found | critical=0;;0;0 warnings=0;0;;0 ", "voters_up=1;;;0;1 mailboxes=7;;;0\n"},
		{[]admin.Finding{conflict, notice}, 200, "- conflict user.secret: secret |", "- conflict: needs attention |"},
		{[]admin.Finding{outage, conflict}, 503, "users_without_mail=2;", "2 problems, worst: backend be1: mail is unavailable for 2 users |"},
	} {
		site := &monitoredSite{found: c.found}
		local, public := site.serve(t)
		wantPlugin(t, public, "doctor -o nagios", code, c.public)
		wantPlugin(t, local, "doctor -o nagios", code, c.local)

		response, err := http.Get(public + "/v1/health")
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil || response.StatusCode != c.status || strings.Contains(string(body), "secret") {
			t.Errorf("public response: %s, %v: %s", response.Status, err, body)
		}
		if site.surveys.Load() == 3 {
			t.Error("each request has probed the site")
		}
	}
}

func TestNagiosEscapesAndLimitsFolderNames(t *testing.T) {
	for length := 0; length < 120; length += 7 {
		conflict := admin.Finding{Level: admin.LevelProblem, Kind: "conflict", Subject: "user.a|x=1\r\n<b>" + strings.Repeat("€", length)}
		conflict.Impact = "Mail for a|b is deferred."
		local, _ := (&monitoredSite{found: slices.Repeat([]admin.Finding{conflict}, 100)}).serve(t)

		out := wantPlugin(t, local, "doctor -o nagios", 1, `user.a\x7cx=1\r\n\x3cb>`)
		omitted := fmt.Sprintf("\nand %d more\n", 100-strings.Count(out, "\n[WARNING]"))
		if !strings.Contains(out, omitted) || !strings.Contains(out, "is deferred.\n") || !strings.Contains(out, " mailboxes=7;;;0\n") {
			t.Errorf("want %q, the impact and all performance data:\n%s", omitted, out)
		}
	}
}

func TestNagiosFailures(t *testing.T) {
	stopped := filepath.Join(t.TempDir(), "admin.sock")
	hung := serveFunc(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	crashing := serveFunc(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })

	wantPlugin(t, stopped, "doctor -o nagios", 2, "systemctl status murderd")
	wantPlugin(t, crashing, "doctor -o nagios", 2, "systemctl status murderd")
	wantPlugin(t, hung, "doctor -o nagios --timeout 20ms", 2, "within 20ms")
	wantPlugin(t, serveFunc(t, http.NotFound), "doctor -o nagios", 3, "Upgrade")
	wantPlugin(t, answers(t, map[string]string{"GET /v1/health": "{}"}), "doctor -o nagios", 3, "no verdict")
	wantPlugin(t, "nonsense", "doctor -o nagios", 3, "want the path of a socket")

	for command, text := range map[string]string{
		"doctor --frob -o nagios":            "unknown flag",
		"doctor -w 5 -onagios":               "unknown shorthand flag",
		"doctor --timeout 5 --output=nagios": "must be a duration",
		"doctor -o nagios --timeout 0":       "positive",
		"doctor -o nagios extra":             "extra",
		"docter -o nagios":                   "unknown command",
		"status -o nagios":                   "Usage: murderctl doctor",
	} {
		wantPlugin(t, stopped, command, 3, text)
	}
	if code, _, _ := ctlRun(t, "", "--addr", stopped, "doctor", "--help", "-o", "nagios"); code != 3 {
		t.Errorf("--help exits with %d", code)
	}
}

func TestNagiosNamesAFillingDiskToAllCallers(t *testing.T) {
	site := &monitoredSite{found: []admin.Finding{{Level: admin.LevelProblem, Kind: "capacity", Subject: "be1", Detail: "secret"}}}
	_, public := site.serve(t)
	wantPlugin(t, public, "doctor -o nagios", 1, "capacity be1: is running out of disk space, inodes or processes |")
}
