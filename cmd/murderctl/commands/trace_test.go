package commands

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPartialListOfUnprotectedMailFails(t *testing.T) {
	const newer, older = `{"at":"2026-03-02T00:00:00Z","to":"jane"}`, `{"at":"2026-03-01T00:00:00Z","to":"ben"}`
	for _, c := range []struct {
		first, second string // what the pages add
		code          int
		want          string
	}{
		{"", "", 0, ""},
		{`,"timed_out":true`, "", 1, "the list is incomplete"},
		{"", `,"timed_out":true`, 1, "the list is incomplete"},
		{`,"missing":{"f2":"timeout"}`, "", 1, "the list may be incomplete"},
		{"", `,"missing":{"f2":"timeout"}`, 1, "the list may be incomplete"},
		{"", `,"only":"f1"`, 1, "the list may be incomplete"},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Has("until") {
				fmt.Fprintf(w, `{"deliveries":[%s,%s]%s}`, newer, older, c.second)
			} else {
				fmt.Fprintf(w, `{"deliveries":[%s],"more":true%s}`, newer, c.first)
			}
		}))
		for _, format := range []string{"table", "plain", "json"} {
			code, stdout, stderr := ctlRun(t, "", "--addr", node.Listener.Addr().String(), "trace", "--unprotected", "be1", "-o", format)
			if code != c.code || !strings.Contains(stderr, c.want) || strings.Count(stdout, "jane") != 1 || strings.Count(stdout, "ben") != 1 {
				t.Errorf("%+v as %s: exit %d: %s%s", c, format, code, stdout, stderr)
			}
		}
		node.Close()
	}
}

func TestPlainTraceReportsItsLimit(t *testing.T) {
	node := answers(t, map[string]string{"GET /v1/trace": `{"deliveries":[{"to":"jane"}],"more":true}`})
	code, stdout, stderr := ctlRun(t, "", "--addr", node, "trace", "jane", "-o", "plain")
	if code != 0 || strings.Count(stdout, "\n") != 1 || !strings.Contains(stderr, "raise --limit") {
		t.Errorf("exit %d: %q, %q", code, stdout, stderr)
	}
}
