package recovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"murder/cluster/pairs/pairjob"
	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/cyrustool"
	"murder/internal/mbox"
)

func TestStepsForKeptData(t *testing.T) {
	r := &recovery{Params: pairjob.Params{Backend: "a", Rejoin: true}}
	m := fsm.New()
	namesake := mbox.Write{Kind: mbox.Activate, Name: "user.sales", Location: mbox.At("b", "p"), ACL: "sales\tlr\t", By: mbox.Session{ID: "s"}}
	if _, err := m.Apply(1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: fsm.MailboxWrite{Write: namesake}}})); err != nil {
		t.Fatal(err)
	}

	const deleteKim = "murderctl mailbox delete-copy user.kim --at a"
	for _, c := range []struct {
		root mbox.Name
		why  error
		last string
	}{
		{"user.kim", errReused, deleteKim},
		{"user.kim", errRebuilt, deleteKim},
		{"user.kim", errLostName, deleteKim},
		{"user.kim", inTheWay{"user.kim", "user.kira"}, deleteKim},
		{"user.kim", folderRefusal{"", faultCorrupt, "user.kim"}, deleteKim},
		{"user.kim", folderRefusal{"", faultSharedFiles, "user.kim.work"}, deleteKim},
		{"user.kim", errLost, "murderctl backend return a --rejoin --restore-missing"},
		{"user.kim", errMoving, ""},
		{"-x; y", errUnmapped, "murderctl mailbox delete-copy --at a -- '-x; y'"},
		{"b.org!user.kim", folderRefusal{"", faultUnknownOwner, "b.org!DELETED.user.kim.work.7FFFF000"},
			"murderctl mailbox delete-copy 'b.org!DELETED.user.kim' --at a"},
		{"user.kim", &cyrussync.SetAsideError{Name: "user.kim"}, "murderctl mailbox undelete user.kim --all"},
		{"sales", &cyrussync.SetAsideError{Name: "sales"}, "murderctl mailbox undelete /sales"},
		{"user.kim", &cyrussync.SetAsideError{Name: "user.kim.work", Refusal: errors.New("NO")},
			cyrustool.Command("ctl_conversationsdb", "-R -- kim")},
	} {
		var last string
		for _, step := range r.stepsFor(m.View(), c.root, fmt.Errorf("wrapped: %w", c.why)) {
			if step.Command != "" {
				last = step.Command
			}
			if strings.Contains(last, "--force") || strings.Contains(last, "--yes") {
				t.Errorf("%v: %s is not safe to paste", c.why, last)
			}
		}
		if last != c.last || !isRefusal(c.why) {
			t.Errorf("%#v: %q, want %q and a refusal", c.why, last, c.last)
		}
	}
}

func TestKeptListsFollowTheCheckpoint(t *testing.T) {
	var k keptLists
	want := func(job uint32, n int) {
		t.Helper()
		if list, _ := k.serve(t.Context(), identity.Member{}, job); len(list) != n {
			t.Errorf("job %d has %d, want %d", job, len(list), n)
		}
	}

	for i := range maxKept + 5 {
		k.add("a", 1, i, Kept{})
	}
	want(1, maxKept)

	k.add("a", 1, 2, Kept{}) // another attempt
	want(1, 3)

	k.add("a", 2, 7, Kept{}) // a job that began on another worker
	want(1, 0)
	want(2, 1)
}

func TestReasonFitsTheCheckpoint(t *testing.T) {
	if text := strings.Repeat("advice ", 90); fitCheckpoint(text) != text {
		t.Error("a plain reason is cut")
	}
	const n = math.MaxInt32
	for _, char := range []string{"a", "<", "\u65e5"} {
		c := pairjob.Checkpoint{After: sortKey("user.ann"), Recovery: pairjob.Recovery{Users: n, Checked: n, Messages: n, Mailboxes: n, Copied: n,
			Resent: n, Left: n, FirstLeft: fitCheckpoint(strings.Repeat(char, 900)), Lost: n, Emptied: true}}
		if data, err := json.Marshal(c); err != nil || len(data) > fsm.MaxJobText {
			t.Errorf("%q: %d bytes, %v", char, len(data), err)
		}
	}
}
