package upgrade

import (
	"encoding/base64"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"murder/fsm"
	"murder/internal/auth"
	"murder/internal/auth/authtest"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/safety"
	"murder/test/kit/wait"
)

// From cluster version 8 on, a fixture also has revocations, a token's binding, a record of access to a user's mail,
// and a frontend's revocation that waits for a leader.
const (
	boundUser       = "u2"
	changedUser     = "changed"
	removedUser     = "removed"
	offlineUser     = "offline"
	revocationsFile = "revocations.json"
)

// editUser runs "murderctl user VERB" on f1, with a new password on its input.
func editUser(t *testing.T, c *harness.Cluster, verb, name string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(filepath.Dir(c.Program("f1")), "murderctl"),
		"--addr", c.Addr("f1", "admin"), "user", verb, name, "-f", filepath.Join(c.Dir, "users"))
	cmd.Stdin = strings.NewReader("another password\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("user %s %s: %v: %s", verb, name, err, out)
	}
}

func recordCredentials(t *testing.T, c *harness.Cluster, issuer *authtest.Issuer) {
	t.Helper()
	editUser(t, c, "passwd", changedUser)
	editUser(t, c, "remove", removedUser)

	for mechanism, response := range map[string]string{
		"OAUTHBEARER": "n,a=" + boundUser + ",\x01auth=Bearer " + issuer.Token("one", issuer.Claims(boundUser, nil)) + "\x01\x01",
		"PLAIN":       boundUser + "\x00" + user + "\x00" + pass,
	} {
		conn, err := imapline.Dial(c.Addr("f1", "imap"))
		must(t, err)
		_, err = conn.OK("AUTHENTICATE %s %s", mechanism, base64.StdEncoding.EncodeToString([]byte(response)))
		must(t, err)
		conn.Close()
	}
	wait.Until(t, patience, "the record of the administrator's login", func() bool { return hasAccessRecord(currentState(t, c)) })
}

func hasAccessRecord(v *fsm.View) bool {
	return slices.ContainsFunc(slices.Collect(v.AuditLog), func(r fsm.AuditRecord) bool {
		return r.Kind == fsm.AuditAccess && r.By == user && r.Subject == "user."+boundUser
	})
}

// recordWaitingRevocation needs a cluster without a quorum.
func recordWaitingRevocation(t *testing.T, c *harness.Cluster, dir string) {
	t.Helper()
	editUser(t, c, "remove", offlineUser)
	data, err := os.ReadFile(filepath.Join(c.Dir, "f1", "data", revocationsFile))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, revocationsFile), data, 0o644))
}

// revokes reports whether a row is for the password that a user began with. So a change of auth.Digest fails the test too.
func revokes(name string, state fsm.CredentialState) func(fsm.Credential) bool {
	digest := auth.Digest(name, "{PLAIN}"+pass)
	return func(c fsm.Credential) bool { return c.User == name && c.ID == digest && c.State == state }
}

// checkCredentials covers what a restore must bring back too.
func checkCredentials(t *testing.T, name string, v *fsm.View) {
	t.Helper()
	for who, state := range map[string]fsm.CredentialState{changedUser: fsm.CredentialReplaced, removedUser: fsm.CredentialRemoved} {
		if rows := v.Revocations(who); !slices.ContainsFunc(rows, revokes(who, state)) {
			t.Errorf(safety.Violation+"%s: the revocations of %s are %+v", name, who, rows)
		}
	}
	if !v.Bound(boundUser) || v.MayBind(boundUser, "another subject") {
		t.Errorf(safety.Violation+"%s: %s is not bound to a token's subject", name, boundUser)
	}
	if !hasAccessRecord(v) {
		t.Errorf(safety.Violation+"%s: the audit log lacks the access to the mail of %s", name, boundUser)
	}
}

func checkWaitingRevocation(t *testing.T, dir string) {
	t.Helper()
	if rows := decodeFile[[]fsm.Credential](t, dir, revocationsFile); !slices.ContainsFunc(rows, revokes(offlineUser, fsm.CredentialRemoved)) {
		t.Errorf(safety.Violation+"the waiting revocations are %+v", rows)
	}
}
