package commands

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

// The node that murderctl queries is behind its leader: it still lists c2, and has not heard of c3.
func TestRemoveIfExistsBelievesTheLeader(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		node, refusal string
		exit          int
	}{
		{"c2", "node c2 is not a member: see murderctl node list", 0},
		{"c3", "the voters have changed", 1},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodDelete {
				w.WriteHeader(http.StatusConflict)
				fmt.Fprintf(w, `{"error":%q}`, c.refusal)
				return
			}
			fmt.Fprint(w, `{"node":"c1","cluster_id":"x","leader":"c2","nodes":[{"id":"c1","role":"coordinator"},{"id":"c2","role":"coordinator"}]}`)
		}))
		t.Cleanup(server.Close)

		exit, stdout, stderr := ctlRun(t, "", "--addr", server.URL, "node", "remove", c.node, "--yes", "--if-exists")
		if exit != c.exit {
			t.Errorf("%s: exit %d, want %d: %s%s", c.refusal, exit, c.exit, stdout, stderr)
		}
	}
}
