package backends

import (
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

// The registry cannot revoke a password of the configuration files, and must not seem to have done so.
func TestRevokeNamesConfiguredIdentities(t *testing.T) {
	r, revoke := newRegistry(t, 4), admin.BackendRotation{Server: "be1", Revoke: true}
	refused := func(why string) {
		t.Helper()
		if _, err := r.rotatePassword(t.Context(), revoke); err == nil || !strings.Contains(err.Error(), revokeInFile) {
			t.Errorf("%s: %v", why, err)
		}
	}
	r.SetLogins(map[string][]mbox.Server{"backend1": {"be1"}}, nil, "")
	refused("without an identity in the registry")

	added, err := r.add(t.Context(), admin.BackendAddition{BackendChange: admin.BackendChange{Server: "be1"}})
	if err != nil {
		t.Fatal(err)
	}
	out, err := r.rotatePassword(t.Context(), revoke)
	if err != nil || !strings.HasPrefix(out.Notes[0], "NOT REVOKED: the identity backend1 ") {
		t.Errorf("with an identity in both: %q, %v", out.Notes, err)
	}

	r.SetLogins(map[string][]mbox.Server{added.Authname: nil}, nil, "")
	refused("with a configured identity of the same name")
}
