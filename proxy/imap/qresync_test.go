package imap

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

func TestUIDSetsAgreeWithLists(t *testing.T) {
	const uidNext = 30
	r := rand.New(rand.NewPCG(1, 2))
	random := func() (text string, has [uidNext]bool) {
		var parts []string
		for range r.IntN(6) {
			a, z := 1+r.IntN(35), 1+r.IntN(35)
			part := fmt.Sprint(a, ":", z)
			switch r.IntN(6) {
			case 0:
				part, z = fmt.Sprint("*:", a), 99
			case 1, 2, 3:
				part, z = fmt.Sprint(a), a
			}
			for uid := min(a, z); uid <= min(max(a, z), uidNext-1); uid++ {
				has[uid] = true
			}
			parts = append(parts, part)
		}
		return strings.Join(parts, ","), has
	}

	for range 5000 {
		a, inA := random()
		b, inB := random()
		var want, got []int64
		for uid := range int64(uidNext) {
			if inA[uid] && !inB[uid] {
				want = append(want, uid)
			}
		}
		text := parseUIDs(a, uidNext).without(parseUIDs(b, uidNext)).String()
		for _, part := range parseUIDs(text, 1000) {
			for uid := part.first; uid <= part.last; uid++ {
				got = append(got, uid)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%s without %s is %s, want %v", a, b, text, want)
		}
	}
}

func TestTenureEndsWithEachChangeOfServer(t *testing.T) {
	const skipped = 40 + cyrussync.UIDGap
	for name, c := range map[string]struct {
		server  mbox.Server
		index   uint64
		uidNext uint32
		covered []uint64
	}{
		"new mail":        {"b1", 1, 60, []uint64{10, 20, 25, 30, 35, 40, 45}},
		"switchover":      {"b2", 2, 50, []uint64{20, 25, 30, 35, 40, 45}},
		"moved and back":  {"b1", 3, 50, []uint64{20, 25, 30, 35, 40, 45}},
		"failover":        {"b2", 2, skipped, []uint64{30, 35, 40}},
		"restored backup": {"b1", 1, skipped, []uint64{30, 35, 40}},
	} {
		var ts tenures
		now := mailboxState{validity: 1, uidNext: 50, modseq: 10}
		seen := ts.note(mbox.Entry{Name: "user.pat", Index: 1}, "b1", now)
		now.uidNext = c.uidNext
		for _, now.modseq = range []uint64{20, 20, 30, 40} {
			if seen = ts.note(mbox.Entry{Name: "user.pat", Index: c.index}, c.server, now); !seen.covers(now.modseq, now) {
				t.Errorf("%s: a current client is not covered at %d", name, now.modseq)
			}
		}

		got := slices.DeleteFunc([]uint64{5, 10, 20, 25, 30, 35, 40, 45}, func(since uint64) bool { return !seen.covers(since, now) })
		if !slices.Equal(got, c.covered) {
			t.Errorf("%s covers %v, want %v", name, got, c.covered)
		}
	}
}

func TestFetchResyncFindsTheModifier(t *testing.T) {
	for args, want := range map[string]string{
		" 1:* (FLAGS) (CHANGEDSINCE 7 VANISHED)":                    "1:* 7 1:* (FLAGS) (CHANGEDSINCE 7)",
		" 3,5 FLAGS (vanished changedsince 7)":                      "3,5 7 3,5 FLAGS (changedsince 7)",
		" 1:* (FLAGS) (PARTIAL 1:9 VANISHED CHANGEDSINCE 7)":        "1:* 7 1:* (FLAGS) (PARTIAL 1:9 CHANGEDSINCE 7)",
		" 1:* (FLAGS) (CHANGEDSINCE 7 VANISHED PARTIAL 1:9)":        "1:* 7 1:* (FLAGS) (CHANGEDSINCE 7 PARTIAL 1:9)",
		" 1:* (FLAGS) (CHANGEDSINCE 7)":                             "",
		" 1 (BODY[HEADER.FIELDS (CHANGEDSINCE 7 VANISHED)] RFC822)": "",
		" 1 BODY[HEADER.FIELDS (VANISHED)] (CHANGEDSINCE 7)":        "",
		" 1 BODY[HEADER.FIELDS (CHANGEDSINCE 7 VANISHED)]":          "",
		" $ (FLAGS) (CHANGEDSINCE 7 VANISHED)":                      "",
	} {
		got := ""
		if uids, since, plain := parseFetchResync(args); plain != "" {
			got = fmt.Sprint(uids, " ", since, plain)
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", args, got, want)
		}
	}
}
