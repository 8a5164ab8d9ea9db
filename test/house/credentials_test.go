package house

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEachLimitOfACredentialNamesATest(t *testing.T) {
	for _, row := range tableRows(t, "security.md", "| Credential | Can | Cannot |") {
		cannot := strings.TrimSpace(strings.Split(row, "|")[3])
		if cannot == "" {
			continue
		}
		for limit := range strings.SplitSeq(cannot, "<br>") {
			checkNamesATest(t, limit)
		}
	}
}

// learnerCalls are the requests that a frontend or agent may send, by access level. Before you add one, consider what a
// compromised node could do with it, and update docs/reference/security.md.
var learnerCalls = map[string]string{
	"AnyMember": `backends.callLeavePlan checkup.callCheck clone.claimCall cluster.callDigest cluster.callRecord membership.CallChange
		enroll.callSite pairstatus.callStatus grants.callClaim migration.callName pki.callGossipKey pki.pinCall pki.callRenew
		reconcile.callNotify reconcile.callRound service.callRelay service.CallStatus
		restored.callCheck restored.callPing settings.callFindings switchover.callWait userstatus.callStatus`,
	"Frontends": `delegate.callAnnotations delegate.callCreate delegate.callLookup failover.callWaiting health.callTestSpool nearquota.callList
		capacity.callRead pairhistory.callRead provision.callRelease relay.callConfirm syncrep.callWitness`,
	"Relayed": `backends.callDescribe checkup.callAgain events.callList health.CallStatus health.callRecheck
		privileged.callPrivileges sessions.callFind sessions.callKick sessions.callList userlock.callAccount
		userlock.callEnforce userlock.callLine userstatus.callEarlier userstatus.callTrace`,
}

func TestCallsOpenToLearners(t *testing.T) {
	declaration := regexp.MustCompile(`(\w+)\s+:?= (?:service\.)?Method\[.*\]\{[^}]*Access:\s+(?:service\.)?(\w+)`)
	found := map[string][]string{}
	err := filepath.WalkDir("../../cluster", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		for _, m := range declaration.FindAllStringSubmatch(string(source), -1) {
			found[m[2]] = append(found[m[2]], filepath.Base(filepath.Dir(path))+"."+m[1])
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	for access, list := range learnerCalls {
		got, want := slices.Sorted(slices.Values(found[access])), slices.Sorted(strings.FieldsSeq(list))
		if !slices.Equal(got, want) {
			t.Errorf("the calls for %s are\n%v, and learnerCalls has\n%v", access, got, want)
		}
	}
}
