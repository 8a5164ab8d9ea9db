package commands

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestKickUser(t *testing.T) {
	for _, c := range []struct {
		list string
		code int
		want string
	}{
		{`{"sessions":[{"id":"A"},{"id":"gone"},{"id":"B"}]}`, 0, "disconnected 2 sessions of jane"},
		{`{"sessions":[]}`, 0, "disconnected 0 sessions"},
		{`{"sessions":[{"id":"broken"},{"id":"A"}]}`, 1, "1 session of jane\nmurderctl: disconnecting session broken"},
		{`{"sessions":[{"id":"A"}],"missing":{"f2":"no route"}}`, 1, "without node f2"},
		{`{"sessions":[{"id":"A"}],"only":"f1"}`, 1, "query a coordinator"},
		{`{"sessions":[{"id":"A"}],"truncated":["f1"]}`, 1, "repeat the command"},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.Method + " " + r.URL.Path + " " + r.FormValue("user") {
			case "GET /v1/sessions jane":
				fmt.Fprint(w, c.list)
			case "DELETE /v1/sessions/A ", "DELETE /v1/sessions/B ":
				fmt.Fprint(w, `{"node":"f1"}`)
			case "DELETE /v1/sessions/gone ":
				http.Error(w, `{"error":"no session"}`, http.StatusNotFound)
			default:
				http.Error(w, `{"error":"failed"}`, http.StatusInternalServerError)
			}
		}))

		code, stdout, stderr := ctlRun(t, "", "--addr", node.URL, "session", "kick", "--user", "jane")
		node.Close()
		if code != c.code || !strings.Contains(stdout+stderr, c.want) {
			t.Errorf("%s: exit %d, %q; want %d, %q", c.list, code, stdout+stderr, c.code, c.want)
		}
	}
}
