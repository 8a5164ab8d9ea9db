package fsm

import (
	"strconv"
	"testing"

	"murder/internal/mbox"
)

// Mail for a deleted inbox is deferred until its backend confirms the deletion, also if that falls between RCPT and DATA.
func TestDeletionAwaitsConfirmation(t *testing.T) {
	r := rigAtVersion5(t)
	r.wantOutcome(activate("user.u", "a!p", acl, by("1", "a")), mbox.Done)
	r.wantOutcome(remove("user.u", by("1", "a")), mbox.Done)
	deletion, _ := r.m.View().Tombstone("user.u")
	waits := func(seconds int64) bool { return r.m.View().Unconfirmed("user.u", deletion.At+seconds) }
	if waits(0) {
		t.Error("without reconciliation no confirmation comes, so mail must not wait")
	}
	r.refused(SetSetting{Key: SettingChecked, Value: strconv.FormatUint(deletion.Deleted-1, 10)}, NotRefused)
	if !waits(0) || waits(maxUnconfirmed) {
		t.Error("mail must wait for the confirmation, but only for a minute")
	}
	r.refused(SetSetting{Key: SettingChecked, Value: strconv.FormatUint(deletion.Deleted, 10)}, NotRefused)
	if waits(0) {
		t.Error("mail waits after the confirmation")
	}
}
