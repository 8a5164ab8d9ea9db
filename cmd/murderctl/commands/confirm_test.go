package commands

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/admin/plans"
)

// planningNode has a real plan cache and fixed responses for everything else. It records requests that change something.
type planningNode struct {
	url string

	mu        sync.Mutex
	responses map[string]string
	writes    []string
	onWrite   func()
}

func newPlanningNode(t *testing.T) *planningNode {
	n := &planningNode{responses: map[string]string{
		"/v1/status": `{"node":"c1","cluster_id":"x","keys":{"authority":"A"},"nodes":[{"id":"c1","role":"coordinator","suffrage":"voter"},
			{"id":"c2","suffrage":"voter"},{"id":"c3","suffrage":"voter"},{"id":"c4","suffrage":"learner"}]}`,
		"/v1/cluster/tokens":     `[]`,
		"/v1/backends":           `{"backends":[{"server":"b1"}]}`,
		"/v1/conflicts":          `[{"name":"user.a","holder":"b1","claimant":"b2"}]`,
		"/v1/repair":             `{"name":"user.a","index":9,"plan":"text","before":{"server":"b1","location":"b1!p"}}`,
		"/v1/restore":            `{"index":20,"backup_index":10,"deletes":1,"fingerprint":"A"}`,
		"/v1/migration/finalize": `{"plan":["text"],"index":7}`,
	}}
	cache := admin.NewHandler(plans.Routes(new(plans.Cache)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/plans" {
			cache.ServeHTTP(w, r.WithContext(admin.WithCaller(r.Context(), admin.Caller{Access: admin.AccessAdmin, Delegate: true})))
			return
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		var req admin.RepairRequest
		json.NewDecoder(r.Body).Decode(&req)
		if req.Apply || r.URL.Query().Has("apply") || r.Method != http.MethodGet && strings.HasPrefix(r.URL.Path, "/v1/cluster/") {
			n.writes = append(n.writes, r.URL.String()+" "+req.Name)
			if n.onWrite != nil {
				n.onWrite()
			}
		}
		if body, ok := n.responses[r.URL.Path]; ok {
			w.Write([]byte(body))
			return
		}
		w.Write([]byte("{}"))
	}))
	t.Cleanup(server.Close)
	n.url = server.URL
	return n
}

func (n *planningNode) replace(path, old, text string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.responses[path] = strings.Replace(n.responses[path], old, text, 1)
}

func (n *planningNode) written() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Join(n.writes, ", ")
}

func (n *planningNode) run(t *testing.T, line string) (code int, stdout, stderr string) {
	return ctlRun(t, "", append([]string{"--addr", n.url}, strings.Fields(line)...)...)
}

// refused runs a command that must print its plan as JSON and change nothing.
func (n *planningNode) refused(t *testing.T, line string, changed bool) {
	t.Helper()
	code, stdout, stderr := n.run(t, line+" -o json")
	var p struct {
		Command          string
		Plan             json.RawMessage
		Steps            []admin.Change
		Applied, Changed bool
	}
	err := json.Unmarshal([]byte(stdout), &p)
	if err != nil || code != 1 || p.Command == "" || !strings.HasPrefix(line, p.Command) || len(p.Plan) < 3 || len(p.Steps) == 0 || p.Applied ||
		p.Changed != changed || strings.Contains(stderr, "has changed") != changed || n.written() != "" {
		t.Fatalf("%s: exit %d (%v), wrote %q: %s%s", line, code, err, n.written(), stdout, stderr)
	}
}

func emptyFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "backup")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

const secondConflict = `,{"name":"user.b","holder":"b1","claimant":"b2"}]`

func TestYesRefusesAChangedPlan(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ line, path, old, text string }{
		{"mailbox remove-record user.a", "/v1/repair", "b1!p", "b2!p"},
		{"mailbox remove-record user.a", "/v1/repair", `"index":9`, `"index":12`}, // deleted and created again
		{"mailbox release user.a", "/v1/repair", `"index":9`, `"index":12`},
		{"mailbox restore-record user.a", "/v1/repair", `"index":9`, `"index":12`},
		{"mailbox resolve user.a --holder b1", "/v1/repair", `"index"`, `"claims":[{"claim":"b3!p"}],"index"`},
		{"mailbox resolve --against b1 --holder b2", "/v1/conflicts", "]", secondConflict},
		{"node remove c3", "/v1/status", `"c2","suffrage":"voter"`, `"c2","suffrage":"learner"`},
		{"node demote c3", "/v1/status", `"c2","suffrage":"voter"`, `"c2","suffrage":"learner"`},
		{"node promote c4", "/v1/status", `"c2","suffrage":"voter"`, `"c2","suffrage":"learner"`},
		{"node leave c4", "/v1/status", "learner", "voter"},
		{"cluster rotate-keys", "/v1/status", `"A"`, `"B"`},
		{"backend resync --all --exec true", "/v1/backends", "]", `,{"server":"b2"}]`},
		{"backup restore " + emptyFile(t), "/v1/restore", `"A"`, `"B"`},
		{"migrate finalize", "/v1/migration/finalize", "7", "8"},
	} {
		n := newPlanningNode(t)
		n.refused(t, c.line, false)
		n.replace(c.path, c.old, c.text)
		n.refused(t, c.line+" --yes", true)
	}
}

func TestYesAppliesThePlanShownLast(t *testing.T) {
	t.Parallel()
	n := newPlanningNode(t)
	n.refused(t, "mailbox remove-record user.a", false)
	n.replace("/v1/repair", "b1!p", "b2!p")
	n.refused(t, "mailbox remove-record user.a --yes", true)
	for range 2 { // an applied plan is dropped, so it does not stop the next command
		if code, _, stderr := n.run(t, "mailbox remove-record user.a --yes"); code != 0 {
			t.Fatalf("exit %d: %s", code, stderr)
		}
		n.replace("/v1/repair", "b2!p", "b3!p")
	}
	if got := n.written(); got != "/v1/repair user.a, /v1/repair user.a" {
		t.Errorf("wrote %q", got)
	}
}

func TestYesNoticesSwappedServers(t *testing.T) {
	t.Parallel()
	n := newPlanningNode(t)
	n.refused(t, "mailbox resolve --against b1 --holder b2", false)
	n.refused(t, "mailbox resolve --against b2 --holder b1 --yes", true)
}

func TestBulkResolveIgnoresLaterConflicts(t *testing.T) {
	t.Parallel()
	n := newPlanningNode(t)
	n.onWrite = func() { n.responses["/v1/conflicts"] = "[" + secondConflict[1:] }
	code, _, stderr := n.run(t, "mailbox resolve --against b1 --holder b2 --yes")
	if code != 1 || n.written() != "/v1/repair user.a" || !strings.Contains(stderr, "1 more conflicts were not in the plan") {
		t.Errorf("exit %d, wrote %q: %s", code, n.written(), stderr)
	}
}

func TestRestoreOnABusyCluster(t *testing.T) {
	t.Parallel()
	n := newPlanningNode(t)
	line := "backup restore " + emptyFile(t)
	n.refused(t, line, false)
	n.replace("/v1/restore", `20,"backup_index":10,"deletes":1`, `21,"backup_index":10,"deletes":2`)
	n.refused(t, line+" --yes", true)
	n.replace("/v1/restore", `21,"backup_index":10,"deletes":2`, `22,"backup_index":10,"deletes":3`)
	if code, _, stderr := n.run(t, line+" --yes"); code != 0 || !strings.Contains(n.written(), "?apply=1&as_of=21 ") {
		t.Errorf("exit %d, wrote %q: %s", code, n.written(), stderr)
	}
}
