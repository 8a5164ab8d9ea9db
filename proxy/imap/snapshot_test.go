package imap

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// For any mailbox and changes, compare either refuses for a reason or finds exactly the expunges, and the report turns the
// client's view into the mailbox.
func TestSnapshotFindsEveryExpunge(t *testing.T) {
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		var view []messageID
		next := uint32(1)
		add := func(list []messageID, n int) []messageID {
			for range n {
				next += uint32(r.IntN(3))
				list, next = append(list, messageID{next, r.Uint32()}), next+1
			}
			return list
		}
		view = add(nil, []int{0, 1, 5, 255, 256, 257, 300}[r.IntN(7)])
		older := max(len(view)-snapshotSize, 0)
		sn := snapshot{mailboxState: mailboxState{uidNext: next}, count: uint32(len(view)), newest: view[older:]}
		odds := []int{1, 3, 100, 1000}[r.IntN(4)]
		now := add(slices.DeleteFunc(slices.Clone(view), func(messageID) bool { return r.IntN(odds) == 0 }), r.IntN(4))
		want := reasonNone
		if len(now) < older || !slices.Equal(now[:older], view[:older]) {
			want = reasonOldExpunge
		} else if i := older + r.IntN(20); i < len(now) && now[i].uid < sn.uidNext && r.IntN(3) == 0 {
			now[i].email++
			want = reasonOlderState
		}

		ch := changes{was: sn, exists: uint32(len(now))}
		if first, last := sn.window(ch.exists); first <= last {
			ch.found = now[first-1 : last]
		}
		var refusal *closure
		if ch.gone, refusal = sn.compare(mailboxState{uidNext: next}, ch.found); refusal != nil || want != reasonNone {
			if refusal == nil || refusal.reason != want {
				t.Fatalf("seed %d: got %v, want %v", seed, refusal, want)
			}
			continue
		}
		view = slices.Clone(view)
		for line := range strings.Lines(string(ch.report(0))) {
			var n int
			var word string
			if _, err := fmt.Sscanf(line, "* %d %s", &n, &word); err != nil {
				t.Fatal(err)
			} else if word == "EXPUNGE" {
				view = slices.Delete(view, n-1, n)
			} else {
				view = append(view, now[len(view):n]...)
			}
		}
		if !slices.Equal(view, now) {
			t.Fatalf("seed %d: the client has %v, want %v", seed, view, now)
		}
	}
}

func TestUsesNumbers(t *testing.T) {
	for line, want := range map[string]bool{
		"NOOP": false, "EXPUNGE": false, "UID FETCH 1:* FLAGS": false, "UID MOVE 3 Trash": false, "FETCH 1 UID": true, "search all": true,
		"UID SEARCH UID 1:* LARGER 5 NOT SEEN": false, `UID SEARCH SUBJECT "1" HEADER X-Spam 5`: false, "UID SEARCH SINCE 1-Feb-2026": false,
		"UID SEARCH 1": true, "uid search (or seen 2:*)": true, "UID SEARCH SUBJECT UID 5": true, "UID SEARCH BODY {3}": true,
		"UID SEARCH BODY a[ 5 BODY b]": true, "UID THREAD REFS UTF-8 *": true, "UID SEARCH RETURN (PARTIAL 1:10) ALL": false,
		"UID SORT (REVERSE DATE) UTF-8 ALL": false, "UID SORT RETURN (MIN) (FROM TO CC) UTF-8 4": true, "UID SORT": false,
	} {
		if c, err := parseCommand([]byte("a " + line)); err != nil || c.usesNumbers() != want {
			t.Errorf("%s: want %v (%v)", line, want, err)
		}
	}
}
