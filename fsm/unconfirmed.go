package fsm

import (
	"strconv"
	"strings"

	"murder/internal/mbox"
)

// When a name that the map lacks may exist on a backend all the same. Package cluster/mailboxes/reconcile keeps these settings;
// the machine stores them like any other.

const (
	// SettingIncomplete is set until every backend has been compared with a new or restored map.
	SettingIncomplete = "map-incomplete"
	// SettingChecked is the log index up to which backends have confirmed the deletions of inboxes. It is set only while
	// the leader reconciles the map automatically.
	SettingChecked = "deletions-checked"
)

// The values of SettingIncomplete.
const (
	IncompleteNew       = "new"
	IncompleteRestoring = "restoring"
	IncompleteRestored  = "restored"
)

// maxUnconfirmed is how many seconds a deletion waits for its confirmation.
const maxUnconfirmed = 60

// Incomplete reports whether a backend has not been compared with the map since that was created or restored.
func (v *View) Incomplete() bool { return v.Setting(SettingIncomplete) != "" }

// Reconciled reports whether the leader compares the map with the backends automatically.
func (v *View) Reconciled() bool { return v.Setting(SettingChecked) != "" }

// Unconfirmed reports whether a name without a record may still have a mailbox; now is in Unix seconds.
func (v *View) Unconfirmed(n mbox.Name, now int64) bool {
	if v.Incomplete() {
		return true
	}
	t, ok := v.Tombstone(n)
	if !ok || !n.IsInbox() || !t.Unconfirmed(now) {
		return false
	}
	checked, err := strconv.ParseUint(v.Setting(SettingChecked), 10, 64)
	return err == nil && t.Deleted > checked
}

// Unconfirmed reports whether a deletion is recent, and may have come from a clone of the backend.
func (t Tombstone) Unconfirmed(now int64) bool {
	return t.ByBackend() && max(now-t.At, t.At-now) < maxUnconfirmed
}

// ByBackend reports whether a mailbox's record was deleted on a backend's word, and not by an operator or a round.
func (t Tombstone) ByBackend() bool {
	return t.State == mbox.Active && t.Session != mbox.RestoreSession &&
		!strings.HasPrefix(t.Session, mbox.RepairSession) && !strings.HasPrefix(t.Session, mbox.ReconcileSession)
}
