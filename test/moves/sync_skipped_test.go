//go:build cyrus

package moves

import "testing"

// sync_client -A copies shared mailboxes and users without a RESTART between them. Cyrus 3.12 looks the folders of both up.
func TestSyncAllowsAFullCopy(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require")
	s.as(t, s.be1, "cyrus", "CREATE notices")

	_, err := s.be1.Exec("sync_client", "-L", "-A")
	noError(t, err)
}
