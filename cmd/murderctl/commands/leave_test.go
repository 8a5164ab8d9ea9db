package commands

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"murder/cluster/admin"
)

func member(id, suffrage, version string) admin.NodeStatus {
	return admin.NodeStatus{ID: id, Suffrage: suffrage, Version: version, State: "active", Synced: true}
}

func cluster(nodes ...admin.NodeStatus) admin.Status {
	s := admin.Status{Leader: "c1", Nodes: nodes}
	for _, n := range nodes {
		if n.Suffrage == "voter" {
			s.Voters++
			if n.Error == "" {
				s.VotersUp++
			}
		}
	}
	s.Quorum = s.Voters/2 + 1
	return s
}

// Whether a node has left is a question of what the cluster says in the end, not of the answer to the removal,
// which may be lost. One that has not left is told how to go on.
func TestLeave(t *testing.T) {
	for _, tt := range []struct {
		name   string
		remove func(w http.ResponseWriter, r *http.Request, gone func())
		code   int
	}{
		{"removed", func(w http.ResponseWriter, _ *http.Request, gone func()) { gone(); w.Write([]byte("{}")) }, 0},
		{"removed, and no answer", func(_ http.ResponseWriter, r *http.Request, gone func()) { gone(); <-r.Context().Done() }, 0},
		{"refused", func(w http.ResponseWriter, _ *http.Request, _ func()) {
			w.WriteHeader(http.StatusConflict)
			json.NewEncoder(w).Encode(admin.Error{Message: "it is needed"})
		}, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := cluster(member("c1", "voter", "1"), member("c2", "voter", "1"), member("f1", "learner", "1"))
			s.Node = "c1"
			s.Nodes[2].Draining, s.Nodes[2].State = true, "draining"
			var left atomic.Bool
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.Method == http.MethodDelete:
					tt.remove(w, r, func() { left.Store(true) })
				case r.Method == http.MethodGet:
					now := s
					if left.Load() {
						now.Nodes = s.Nodes[:2]
					}
					json.NewEncoder(w).Encode(now)
				default:
					w.Write([]byte("{}"))
				}
			}))
			t.Cleanup(node.Close)
			code, out, stderr := ctlRun(t, "", "--addr", node.URL, "--timeout", "2s", "node", "leave", "f1", "--yes")
			if code != tt.code {
				t.Fatalf("exit %d: %s%s", code, out, stderr)
			}
			if tt.code != 0 && !(strings.Contains(stderr, "is draining but is still a member: it is needed") && strings.Contains(stderr, "node undrain f1")) {
				t.Error(stderr)
			}
		})
	}
}

// A frontend can say that it leaves itself. For another it names who can, and announces nothing.
func TestLeaveFromFrontend(t *testing.T) {
	s := cluster(member("c1", "voter", "1"), member("f1", "learner", "1"), member("f2", "learner", "1"))
	s.Node = "f1"
	s.Nodes[0].Role, s.Nodes[1].Role, s.Nodes[2].Role = "coordinator", "frontend", "frontend"
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { json.NewEncoder(w).Encode(s) }))
	t.Cleanup(node.Close)
	for _, args := range [][]string{{"node", "leave", "f2", "--yes"}, {"node", "remove", "f2", "--yes"}} {
		code, out, stderr := ctlRun(t, "", append([]string{"--addr", node.URL}, args...)...)
		if code != 1 || strings.Contains(out+stderr, "will") || !strings.Contains(stderr, "on a coordinator: c1") {
			t.Errorf("%v: exit %d: %s%s", args, code, out, stderr)
		}
	}
	if code, _, stderr := ctlRun(t, "", "--addr", node.URL, "node", "leave"); code != 1 || !strings.Contains(stderr, "node f1 will") {
		t.Errorf("its own leave: exit %d: %s", code, stderr)
	}
}
