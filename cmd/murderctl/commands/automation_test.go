package commands

import (
	"compress/gzip"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"murder/cluster/admin"
	"murder/fsm"
)

// leaderlessNode responds to so many requests with the status of a cluster without a leader, and then hangs.
func leaderlessNode(t *testing.T, responses int32) string {
	var requests atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		number := requests.Add(1)
		if number > responses {
			<-r.Context().Done()
			return
		}
		json.NewEncoder(w).Encode(admin.Status{ClusterID: "mail", Version: fsm.MaxVersion})
	}))
	t.Cleanup(node.Close)
	return node.URL
}

func TestWaitNamesOnlyUnmetConditions(t *testing.T) {
	t.Parallel()
	_, _, stderr := ctlRun(t, "", "--addr", leaderlessNode(t, 1), "wait", "--for", "member,leader", "--timeout", "2s")
	if !strings.Contains(stderr, "timed out waiting for leader") {
		t.Error(stderr)
	}
}

func TestDebugToStandardOutput(t *testing.T) {
	_, stdout, stderr := ctlRun(t, "", "--addr", leaderlessNode(t, 100), "debug", "-")
	archive, err := gzip.NewReader(strings.NewReader(stdout))
	if err != nil {
		t.Fatal(err, stderr)
	}
	if data, err := io.ReadAll(archive); err != nil || !strings.Contains(string(data), "status.json") {
		t.Errorf("the archive lacks the status: %v", err)
	}
}
