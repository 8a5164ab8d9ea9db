package commands

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/cluster/admin"
)

// TestMain keeps the tests' edits of users files out of the audit log of a real node on this host.
func TestMain(m *testing.M) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/events", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") })
	mux.HandleFunc("POST "+admin.RevokeCredential.Path, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") })
	node := httptest.NewServer(mux)
	defer node.Close()
	os.Setenv("MURDER_ADMIN", node.URL)
	m.Run()
}

func TestUsersFileIsEditedWithoutANode(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	code, _, stderr := ctlRun(t, "pw\n", "--addr", file+".sock", "user", "add", "jane", "-f", file)
	if _, err := os.Stat(file); err != nil || code != 0 || !strings.Contains(stderr, "may be missing from the audit log") {
		t.Errorf("exit %d, %v: %s", code, err, stderr)
	}
}

func TestInterruptedResyncIsAudited(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	results := make(chan admin.Action, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/migration", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") })
	mux.HandleFunc("POST /v1/events", func(w http.ResponseWriter, r *http.Request) {
		interrupt()
		var a admin.Action
		if json.NewDecoder(r.Body).Decode(&a); a.Done {
			results <- a
		}
		io.WriteString(w, "{}")
	})
	node := httptest.NewServer(mux)
	defer node.Close()
	code := Run(ctx, nil, []string{"--addr", node.URL, "backend", "resync", "b1", "--exec", "true", "--yes"}, nil, io.Discard, io.Discard)
	if code != 1 || len(results) == 0 || (<-results).Error == "" {
		t.Errorf("exit %d, or no failure was reported", code)
	}
}
