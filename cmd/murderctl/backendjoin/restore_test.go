package backendjoin

import (
	"slices"
	"strings"
	"testing"

	"murder/cluster/backends/enroll"
	"murder/internal/cyrusconf"
)

func TestLostServerIsLedToTheRestore(t *testing.T) {
	a, b := cyrusconf.Server{Name: "a"}, cyrusconf.Server{Name: "b"}
	for want, site := range map[string]enroll.Site{
		"backend token b --replica-of a\n": {Cyrus: a, Mailboxes: 2, Replica: "b"},
		"a had the users last":             {Cyrus: b, Primary: "a"},
		"backend token a\n":                {Cyrus: b, Primary: "a"},
		"on a coordinator":                 {Cyrus: a, Mailboxes: 2},
	} {
		j := &Join{Site: site, o: Options{MailLost: true}, failsOver: true, cluster: new(enroll.Client)}
		got := strings.Join(slices.Concat(j.restartNotes(), j.restoreNotes(), j.StepsToRestore()), "\n")
		if !j.AwaitsRestore() || !strings.Contains(got, want) || !strings.HasSuffix(got, "restore --backend a --to a") || strings.Contains(got, "switch-over") {
			t.Errorf("want %q and the restore, got:\n%s", want, got)
		}
	}
}
