package replica

import (
	"testing"

	"github.com/hashicorp/raft"
)

type indexes struct{ applied, last uint64 }

func (i indexes) AppliedIndex() uint64 { return i.applied }
func (i indexes) LastIndex() uint64    { return i.last }

// The node has a snapshot of index 10 and the entries 11 to 14 of term 2. It has applied 12.
func TestOverlapTrimsAppliedEntries(t *testing.T) {
	t.Parallel()
	log := raft.NewInmemStore()
	for index := uint64(11); index <= 14; index++ {
		if err := log.StoreLog(&raft.Log{Index: index, Term: 2}); err != nil {
			t.Fatal(err)
		}
	}
	type request struct{ prev, entries, commit uint64 }
	for _, tc := range []struct {
		name     string
		term     uint64
		in, want request
	}{
		{"new entries", 2, request{14, 2, 14}, request{14, 2, 14}},
		{"after an entry that is not applied", 2, request{13, 2, 14}, request{13, 2, 14}},
		{"repeated after the snapshot", 2, request{10, 6, 15}, request{0, 4, 15}},
		{"from the first entry", 2, request{0, 13, 99}, request{0, 1, 13}},
		{"all within the snapshot", 2, request{2, 3, 99}, request{0, 0, 5}},
		{"commits no entry that it did not compare", 2, request{12, 0, 99}, request{0, 0, 12}},
		{"conflicts with an applied entry", 3, request{10, 6, 15}, request{10, 6, 15}},
		{"heartbeat", 0, request{}, request{}},
	} {
		req := &raft.AppendEntriesRequest{PrevLogEntry: tc.in.prev, PrevLogTerm: tc.term, LeaderCommitIndex: tc.in.commit}
		for i := range tc.in.entries {
			req.Entries = append(req.Entries, &raft.Log{Index: tc.in.prev + 1 + i, Term: tc.term})
		}
		out := (&Overlap{Raft: indexes{12, 14}, Log: log}).trim(req)
		if got := (request{out.PrevLogEntry, uint64(len(out.Entries)), out.LeaderCommitIndex}); got != tc.want {
			t.Errorf("%s: got %+v, want %+v", tc.name, got, tc.want)
		}
	}
}
