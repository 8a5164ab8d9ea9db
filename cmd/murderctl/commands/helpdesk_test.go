package commands

import (
	"strings"
	"testing"

	"murder/cluster/admin"
)

func TestStandardErrorIsEscaped(t *testing.T) {
	node := answers(t, map[string]string{"POST /v1/users/unlock": `{"user":"a","missing":{"f1":"odd\u009b2J\u202e"}}`})
	if _, _, stderr := ctlRun(t, "", "--addr", node, "user", "unlock", "a"); !strings.Contains(stderr, `odd\u009b2J\u202e`) {
		t.Errorf("got %q", stderr)
	}
}

func TestSessionListShowsWhoActs(t *testing.T) {
	node := answers(t, map[string]string{"GET /v1/sessions": `{"sessions":[{"id":"A","user":"jane","by":"webmail"}]}`})
	for format, want := range map[string]bool{"table": true, "json": true, "plain": false} {
		if code, stdout, _ := ctlRun(t, "", "--addr", node, "session", "list", "-o", format); code != 0 || strings.Contains(stdout, "webmail") != want {
			t.Errorf("%s: exit %d: %s", format, code, stdout)
		}
	}
}

func TestUserStatusHasReadableQuotas(t *testing.T) {
	s := admin.UserStatus{Count: 1, Quota: []admin.UserQuota{{Resource: "STORAGE", Used: 512 << 10, Limit: 2 << 20},
		{Resource: "MESSAGE", Used: 100, Limit: 1000}}}
	if got := whereabouts(s); !strings.HasSuffix(got, " Quota: 512 MiB of 2 GiB (25 %). Quota: 100 of 1,000 messages (10 %).") {
		t.Errorf("got %q", got)
	}
}

func TestEmptyListSaysSo(t *testing.T) {
	node := answers(t, map[string]string{"GET /v1/moves": "[]"})
	for format, want := range map[string]string{"table": "nothing to list\n", "plain": ""} {
		if code, stdout, stderr := ctlRun(t, "", "--addr", node, "move", "list", "-o", format); code != 0 || stdout != "" || stderr != want {
			t.Errorf("%s: exit %d: %q, %q", format, code, stdout, stderr)
		}
	}
}
