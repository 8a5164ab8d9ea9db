package commands

import (
	"testing"

	"murder/cluster/backends/checkup"
	"murder/internal/backendcheck"
)

func TestJoinSkipsOnlyTheProblemsOfLostMail(t *testing.T) {
	for check, want := range map[string]int{"spool": 0, "replication": 0, "map": 0, "replica-imap": 1, "lmtp": 1} {
		b := checkup.CheckedBackend{Problems: 1, Results: []backendcheck.Result{{Check: check, Status: backendcheck.Problem, Detail: "advice"}}}
		if skipLostMail(&b); b.Problems != want || (b.Results[0].Detail == "advice") != (want == 1) {
			t.Errorf("%s: got %+v", check, b)
		}
	}
}
