package commands

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
)

// migrating is a node in the middle of a migration, which does what it is asked.
type migrating struct {
	status    admin.MigrationStatus
	obstacles []admin.Obstacle
	later     []admin.Obstacle // that come up after the plan
	down      int              // coordinators
	dies      bool             // while it does what it is asked
	refusal   string           // of every step
	applied   []string
	url       string
}

func newMigrating(t *testing.T, phase string) *migrating {
	now := time.Now()
	m := &migrating{status: admin.MigrationStatus{
		Configured: true, Leader: "c1", Phase: phase, Since: now.Add(-time.Hour), By: "jane", Index: 7, Master: "127.0.0.9:3905", Software: "Cyrus IMAP 3.6.1",
		Mechanism: "SCRAM-SHA-256", Stream: admin.StreamFollowing, Late: 100 * time.Millisecond, Rows: 20, OldRows: 20,
		Backends: []admin.MigrationBackend{
			{Server: "be1", Through: admin.Activity{Count: 1402, Last: now.Add(-2 * time.Second)}, SignOn: "SCRAM-SHA-256"},
			{Server: "be2", Direct: admin.Activity{Count: 311, Last: now.Add(-4 * time.Second)}},
			{Server: "be3", SignOnProblem: "3 failed attempts: left after the greeting"},
		},
	}}
	next := map[string]string{"follow": admin.PhaseFollow, "takeover": admin.PhaseLead, "rollback": admin.PhaseFollow, "finalize": admin.PhaseFinal, "abort": admin.PhaseNone}
	reply := func(w http.ResponseWriter, v any) { json.NewEncoder(w).Encode(v) }
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/migration", func(w http.ResponseWriter, _ *http.Request) { reply(w, m.status) })
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, admin.Status{Voters: 3, VotersUp: 3 - m.down, Nodes: []admin.NodeStatus{
			{ID: "c1", Role: "coordinator", Services: map[string]string{"mupdate": "127.0.0.1:3905"}},
			{ID: "c2", Role: "coordinator", Services: map[string]string{"mupdate": "127.0.0.2:3905"}},
			{ID: "f1", Role: "frontend", Services: map[string]string{"mupdate": "127.0.0.3:3905"}},
		}})
	})
	mux.HandleFunc("GET /v1/migration/differences", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, admin.MigrationDifferences{Rows: 20, OldRows: 19, Differ: 1, Partition: 3,
			Examples: []admin.MigrationDifference{{Name: "user.x", Here: &admin.Mailbox{State: "active", Location: "be1!p"}}}})
	})
	mux.HandleFunc("GET /v1/backends", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, admin.BackendList{Backends: []admin.Backend{{Server: "be1"}}})
	})
	mux.HandleFunc("GET /v1/list", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, `{"name":"user.moved","server":"be1","location":"be1!"}`)
		fmt.Fprintln(w, `{"name":"user.busy","server":"be1","location":"be1!p","index":8}`)
		fmt.Fprintln(w, `{"name":"user.left","server":"be1","location":"be1!p","index":5}`)
	})
	mux.HandleFunc("GET /v1/mailboxes", func(w http.ResponseWriter, _ *http.Request) { reply(w, admin.MailboxPage{Index: 7}) })
	mux.HandleFunc("GET /v1/mailboxes/{name}", func(w http.ResponseWriter, r *http.Request) {
		reply(w, admin.Mailbox{Name: r.PathValue("name"), Server: "be2", State: "active"})
	})
	mux.HandleFunc("POST /v1/migration/{do}", func(w http.ResponseWriter, r *http.Request) {
		var req admin.MigrationRequest
		if err := json.NewDecoder(r.Body).Decode(&req); err != nil || req.By == "" && req.Apply {
			t.Errorf("%v: %+v", err, req)
		}
		if m.refusal != "" {
			w.WriteHeader(http.StatusConflict)
			reply(w, admin.Error{Message: m.refusal})
			return
		}
		do := r.PathValue("do")
		a := admin.MigrationAnswer{Plan: []string{"this is what " + do + " does"}, Index: m.status.Index, Obstacles: m.obstacles}
		if req.Apply && m.later != nil {
			a.Obstacles = m.later
		} else if req.Apply {
			if m.dies {
				panic(http.ErrAbortHandler)
			}
			if req.Index != m.status.Index {
				t.Errorf("%s at index %d", do, req.Index)
			}
			m.applied = append(m.applied, do)
			m.status.Phase, a.Applied, a.Held = next[do], true, 40*time.Millisecond
		}
		a.Status = m.status
		reply(w, a)
	})
	node := httptest.NewServer(mux)
	t.Cleanup(node.Close)
	m.url = node.URL
	return m
}

func (m *migrating) run(t *testing.T, args ...string) (int, string, string) {
	t.Helper()
	return ctlRun(t, "", append([]string{"--addr", m.url, "migrate"}, args...)...)
}

// A change of phase is shown, and done with --yes unless something stands against it.
func TestMigrateSteps(t *testing.T) {
	m := newMigrating(t, admin.PhaseNone)
	for _, do := range []string{"follow", "takeover", "rollback", "finalize", "abort"} {
		args := []string{do}
		if do == "takeover" {
			args = append(args, "--backup", "")
		}
		done := len(m.applied)
		if code, _, stderr := m.run(t, args...); code != 1 || !strings.Contains(stderr, "this is what "+do) || !strings.Contains(stderr, "--yes") {
			t.Errorf("%s: exit %d: %s", do, code, stderr)
		}
		m.obstacles = []admin.Obstacle{{Level: admin.ObstacleWait, Subject: "be2", Detail: "be2 wrote to the old master 4 s ago", Next: "lead it over"}}
		if code, _, stderr := m.run(t, append(args, "--yes")...); code != 1 || !strings.Contains(stderr, "wait  be2 wrote to the old master 4 s ago -> lead it over") {
			t.Errorf("%s: exit %d: %s", do, code, stderr)
		}
		m.obstacles, m.later = nil, m.obstacles
		if code, _, stderr := m.run(t, append(args, "--yes")...); code != 1 || !strings.Contains(stderr, "wait  be2 wrote") {
			t.Errorf("%s, with an obstacle since the plan: exit %d: %s", do, code, stderr)
		}
		if len(m.applied) != done {
			t.Errorf("done: %q", m.applied)
		}
		m.later = nil
		if code, stdout, stderr := m.run(t, append(args, "--yes")...); code != 0 || !strings.Contains(stdout, "held for 40ms") || len(m.applied) != done+1 {
			t.Errorf("%s: exit %d: %s%s", do, code, stdout, stderr)
		}
	}
	if code, _, stderr := ctlRun(t, "", "--addr", filepath.Join(t.TempDir(), "none"), "migrate", "takeover"); code != 2 || strings.Contains(stderr, "may have succeeded") {
		t.Errorf("exit %d: %s", code, stderr)
	}
	m.dies = true
	if code, _, stderr := m.run(t, "rollback", "--yes"); code != 2 || !strings.Contains(stderr, "may have succeeded anyway: murderctl migrate status") {
		t.Errorf("exit %d: %s", code, stderr)
	}
}

func TestRefusedStepAsJSON(t *testing.T) {
	m := newMigrating(t, admin.PhaseFollow)
	m.refusal = "this cluster does not decide yet"
	code, stdout, stderr := m.run(t, "finalize", "--yes", "-o", "json")
	var a admin.MigrationAnswer
	if err := json.Unmarshal([]byte(stdout), &a); err != nil || code != 1 || !strings.Contains(stderr, m.refusal) {
		t.Fatalf("exit %d (%v): %s%s", code, err, stdout, stderr)
	}
	want := admin.Obstacle{Level: admin.ObstacleStop, Detail: m.refusal}
	if a.Applied || a.Status.Phase != admin.PhaseFollow || len(a.Obstacles) != 1 || a.Obstacles[0] != want {
		t.Errorf("the answer is %+v", a)
	}
}

func TestTakeoverWithoutACoordinator(t *testing.T) {
	m := newMigrating(t, admin.PhaseFollow)
	m.down = 1
	if code, _, stderr := m.run(t, "takeover", "--yes", "--backup", ""); code != 1 || !strings.Contains(stderr, "2 of 3 coordinators respond") {
		t.Errorf("exit %d: %s", code, stderr)
	}
	if code, _, stderr := m.run(t, "takeover", "--yes", "--backup", "", "--old-is-gone"); code != 0 {
		t.Errorf("from a dead master: exit %d: %s", code, stderr)
	}
}

func TestMigrateStatus(t *testing.T) {
	m := newMigrating(t, admin.PhaseFollow)
	code, stdout, stderr := m.run(t, "status")
	for _, want := range []string{"phase follow since", "by jane", "Cyrus IMAP 3.6.1", "0.1 s behind", "20 in the last dump", "1402, 2 s ago", "SCRAM-SHA-256", "failed", "left after the greeting", "311, 4 s ago", "still writes to the old master"} {
		if !strings.Contains(stdout, want) {
			t.Errorf("exit %d, no %q: %s%s", code, want, stdout, stderr)
		}
	}
	for _, c := range []struct {
		follows bool
		want    string
	}{{false, "1 of 2 follow this cluster, not yet fe2.example.org"}, {true, "all 2 follow this cluster"}} {
		m.status.Frontends = []admin.MigrationFrontend{{Name: "fe1.example.org", Follows: true}, {Name: "fe2.example.org", Follows: c.follows}}
		if code, stdout, stderr := m.run(t, "status"); !strings.Contains(stdout, c.want) {
			t.Errorf("exit %d, no %q: %s%s", code, c.want, stdout, stderr)
		}
	}
	m.status.Backends[1].Through.Last = time.Now()
	if _, stdout, _ := m.run(t, "status"); strings.Contains(stdout, "still writes") || !strings.Contains(stdout, "before it was switched") {
		t.Errorf("of a backend that has been led over: %s", stdout)
	}
	m.status.Problem = "the password is refused"
	if code, stdout, _ := m.run(t, "status", "-o", "json"); code != 1 || !strings.Contains(stdout, `"phase": "follow"`) {
		t.Errorf("exit %d: %s", code, stdout)
	}
}

// Without an answer from the leader nobody is told that there is no migration.
func TestMigrateStatusUnknown(t *testing.T) {
	m := newMigrating(t, admin.PhaseNone)
	m.status.Leader, m.status.Problem = "", "no leader can be asked"
	if code, stdout, _ := m.run(t, "status"); code != 2 || !strings.Contains(stdout, "known: no leader can be asked") {
		t.Errorf("exit %d: %s", code, stdout)
	}
}

// check says of each backend what a push would do, but for partitions that the old master has lost and for what changes
// meanwhile.
func TestMigrateCheck(t *testing.T) {
	m := newMigrating(t, admin.PhaseFollow)
	if code, stdout, stderr := m.run(t, "check"); code != 0 || !strings.Contains(stdout, "3 coordinators vote") {
		t.Errorf("exit %d: %s%s", code, stdout, stderr)
	}
	if code, _, stderr := m.run(t, "check", "--full"); code != 1 || !strings.Contains(stderr, "--yes") {
		t.Errorf("exit %d: %s", code, stderr)
	}
	if code, stdout, _ := m.run(t, "check", "--full", "--yes"); code != 1 || !strings.Contains(stdout, "active at be1!p here, absent there") {
		t.Errorf("exit %d: %s", code, stdout)
	}

	dir := t.TempDir()
	file := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	file("imapd.conf", "mupdate_password: secret\nmupdate_server: mupdate.example.org\notherhost_mechs: GSSAPI\nforce_sasl_client_mech: DIGEST-MD5\n")
	file("cyr_info", "#!/bin/sh\necho 'version: 3.4.2'\n")
	file("ctl_mboxlist", "#!/bin/sh\necho 'Force Activate: user.moved'\necho 'Remove Local Mailbox: user.jane'\necho 'Force Activate: user.new'\n"+
		"echo 'Force Activate: user.busy'\necho 'Remove from MUPDATE: user.left'\necho 'Remove from MUPDATE: user.gone'\n")
	file("su", "#!/bin/sh\nexec sh -c \"$5\"\n")
	line := fmt.Sprintf("env IMAPD_CONF=%s/imapd.conf PATH=%s:$PATH sh", dir, dir)
	code, stdout, stderr := m.run(t, "check", "--exec", line)
	for _, want := range []string{"force_sasl_client_mech: DIGEST-MD5 allows no SASL mechanism", "user.jane (held by be2)", "user.new", "user.left", "1 mailboxes have no partition", `order = "octet"`} {
		if !strings.Contains(stdout, want) {
			t.Errorf("no %q", want)
		}
	}
	for _, passing := range []string{"user.moved", "user.busy", "user.gone", "secret", "otherhost"} {
		if strings.Contains(stdout+stderr, passing) {
			t.Errorf("%q is said", passing)
		}
	}
	if code != 1 {
		t.Errorf("exit %d: %s%s", code, stdout, stderr)
	}
	if strings.Contains(stdout, "older than 3.2") {
		t.Errorf("3.4 counts as too old: %s", stdout)
	}

	file("imapd.conf", "improved_mboxlist_sort: 1\n")
	file("cyr_info", "#!/bin/sh\nexit 255\n")
	file("ctl_mboxlist", "#!/bin/sh\n")
	_, stdout, _ = m.run(t, "check", "--exec", line)
	for _, want := range []string{"the map matches", "older than 3.2", `order = "mboxsort"`} {
		if !strings.Contains(stdout, want) {
			t.Errorf("before 3.2, no %q in %s", want, stdout)
		}
	}

	if code, stdout, _ := m.run(t, "check", "--exec", "echo no route >&2; exit 255"); code != 1 || !strings.Contains(stdout, "no route") {
		t.Errorf("exit %d: %s", code, stdout)
	}
}

func TestMigrateRedirect(t *testing.T) {
	if code, stdout, stderr := newMigrating(t, admin.PhaseNone).run(t, "redirect"); code != 1 || stdout != "" {
		t.Errorf("before follow: exit %d: %s%s", code, stdout, stderr)
	}
	m := newMigrating(t, admin.PhaseFollow)
	code, stdout, stderr := m.run(t, "redirect")
	for _, want := range []string{
		"ip saddr != { 127.0.0.1, 127.0.0.2 } tcp dport 3905 tcp flags & (fin|syn|rst|ack) == syn redirect to :3906",
		"server c1 127.0.0.2:3905 send-proxy-v2", `proxies = ["127.0.0.9"]`, "nft insert rule ip murder in tcp dport 3905 return",
	} {
		if !strings.Contains(stdout, want) {
			t.Errorf("exit %d, no %q: %s%s", code, want, stdout, stderr)
		}
	}
}

func TestProgress(t *testing.T) {
	var p progress
	now := time.Now()
	for _, step := range []struct {
		owed int
		want string
	}{{1000, "1000 changes are pending"}, {1000, "it accepts none"}, {500, "about 10s left"}, {0, ""}} {
		if line := p.line(admin.MigrationStatus{Owed: step.owed}, now); !strings.Contains(line, step.want) || line != "" && step.want == "" {
			t.Errorf("%q, want %q", line, step.want)
		}
		now = now.Add(5 * time.Second)
	}
}

func TestProgressOfAMap(t *testing.T) {
	var p progress
	now := time.Now()
	s := admin.MigrationStatus{Phase: admin.PhaseFollow, Stream: admin.StreamDump, DumpRows: 600, OldRows: 600}
	for _, want := range []string{"100 of 600 records imported", "200 of 600 records imported, about 8s left"} {
		s.Rows, now = s.Rows+100, now.Add(2*time.Second)
		if line := p.line(s, now); line != want {
			t.Errorf("%q, want %q", line, want)
		}
	}
}
