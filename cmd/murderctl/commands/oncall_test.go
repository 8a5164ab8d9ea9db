package commands

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"murder/cluster/members/jointoken"
)

func TestRevokeSendsOnlyTheTokensID(t *testing.T) {
	node := answers(t, map[string]string{"DELETE /v1/cluster/tokens/ABCDEFGHIJ": "{}"})
	token := jointoken.Token{Cluster: "c", Addresses: []string{"c1:7401"}, ID: "ABCDEFGHIJ", Secret: strings.Repeat("s", 26)}.String()
	for typed, want := range map[string]int{"ABCDEFGHIJ": 0, token: 0, token[:len(token)-5]: 1} {
		if code, stdout, stderr := ctlRun(t, "", "--addr", node, "cluster", "token", "revoke", typed); code != want || strings.Contains(stdout+stderr, token[:30]) {
			t.Errorf("%s: exit %d: %s%s", typed, code, stdout, stderr)
		}
	}
}

func TestDoctorListsADeadVoterOnce(t *testing.T) {
	const quorum = `{"level":"problem","kind":"quorum","urgency":"today","detail":"2 of 3 voters respond"}`
	const voter = `{"level":"problem","kind":"node","subject":"c3","urgency":"today","impact":"Mail is not affected. One more failure stops folder changes."}`
	const frontend = `{"level":"problem","kind":"node","subject":"f1","urgency":"today","impact":"Its clients and mail must use another frontend."}`
	for _, c := range []struct {
		other, format string
		listed        bool
	}{{voter, "table", false}, {voter, "json", true}, {voter, "plain", true}, {frontend, "table", true}} {
		first := quorum
		if c.other == voter {
			first = strings.Replace(quorum, "{", `{"caused_by":"c3",`, 1)
		}
		node := answers(t, map[string]string{"GET /v1/findings": "[" + first + "," + c.other + "]"})
		if code, stdout, _ := ctlRun(t, "", "--addr", node, "doctor", "-o", c.format); code != 1 || strings.Contains(stdout, "voters respond") != c.listed {
			t.Errorf("%+v: exit %d: %s", c, code, stdout)
		}
	}
}

func TestShowOfANameThatHasOnlyADeletedCopy(t *testing.T) {
	node := answers(t, map[string]string{"GET /v1/details/user.a": `{"deleted_copies":[{"name":"DELETED.user.a.6B2F4AF2","original":"user.a","server":"b1"}]}`})
	if code, _, stderr := ctlRun(t, "", "--addr", node, "mailbox", "show", "user.a"); code != 1 || !strings.Contains(stderr, "murderctl mailbox undelete user.a") {
		t.Errorf("exit %d: %s", code, stderr)
	}
}

// Output for people falls back to the local record after 3/10 of the timeout. A script must get all of its timeout.
func TestShowWaitsForTheLeaderInAScript(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/details/user.a" {
			time.Sleep(2 * time.Second)
		}
		fmt.Fprint(w, `{"name":"user.a","state":"active"}`)
	}))
	defer node.Close()
	if code, stdout, stderr := ctlRun(t, "", "--addr", node.URL, "--timeout", "6s", "mailbox", "show", "user.a", "-o", "json"); code != 0 || !strings.Contains(stdout, "user.a") {
		t.Errorf("exit %d: %s%s", code, stdout, stderr)
	}
}

func TestBackendReconcile(t *testing.T) {
	for report, want := range map[string]int{`{"added":1}`: 0, `{"missing":1}`: 1, `{"skipped":"move.authname is not set"}`: 1, `{"error":"connection refused"}`: 1} {
		node := answers(t, map[string]string{"POST /v1/reconcile": report,
			"GET /v1/backends": `{"backends":[{"server":"b1"},{"server":"b2","replica_of":"b1"},{"server":"b3","fenced":true}]}`})
		code, stdout, stderr := ctlRun(t, "", "--addr", node, "backend", "reconcile", "-o", "plain")
		if code != want || !strings.HasPrefix(stdout, "b1\t") || strings.Count(stdout, "\n") != 1 {
			t.Errorf("%s: exit %d: %s%s", report, code, stdout, stderr)
		}
	}
}
