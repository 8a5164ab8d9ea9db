package relay

import (
	"slices"
	"testing"
	"time"

	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/test/kit/safety"
	"murder/test/kit/seed"
)

// However an upload is split, only its own deliveries count, and only for its own user.
func TestUploadsAreFoundInAnyPieces(t *testing.T) {
	const message = "Return-Path: <>\r\nX-Cyrus-Session-Id: cyrus-1234\r\n\r\nX-Cyrus-Session-Id: \r\nbody"
	rnd, found := seed.Rand(t), 0
	for range 500 {
		var p pendingUploads
		for chunk := range slices.Chunk([]byte(message), 1+rnd.IntN(2*len(message))) {
			p.scan(chunk, csync.Request{Kind: "APPLY MESSAGE", Mailbox: "user.kim.Lists"})
			p.scan(chunk, csync.Request{Kind: "APPLY ANNOTATION", Mailbox: "user.lee"})
		}

		for _, u := range p.endBatch(0) {
			if found++; u != (upload{"user.kim", "cyrus-1234"}) {
				t.Fatalf(safety.Violation+"found %+v", u)
			}
		}
	}
	if found == 0 {
		t.Error("nothing was found")
	}
}

func TestRefusedBatchHasNoUploads(t *testing.T) {
	p := pendingUploads{list: []upload{{"user.kim", "1"}}}
	if got := p.endBatch(1); got != nil {
		t.Errorf(safety.Violation+"got %v", got)
	}
	p.list = []upload{{"user.kim", "2"}}
	if got := p.endBatch(1); len(got) != 1 {
		t.Errorf("the next batch: %v", got)
	}
}

func TestMissingBarrierIsAGap(t *testing.T) {
	l, r := newBarrierLog(), &barrierReader{}
	write := func(result error) string {
		name := l.issue(time.Now())
		l.recordResult(result)
		return name
	}

	write(nil) // through another relay
	for _, step := range []struct {
		before func()
		gap    bool
	}{{func() {}, false}, {func() {}, false}, {func() { write(errLate) }, false}, {func() { write(nil) }, true}} {
		step.before()
		if gap := l.begin(r, write(nil)); gap != step.gap {
			t.Errorf("barrier %d: the gap is %v", l.issued, gap)
		}
	}
}

func TestOnlyEarlierMailCountsAsLacking(t *testing.T) {
	type folders = map[mbox.Name]cyrusadmin.Folder
	at := func(id string, uid uint32) cyrusadmin.Folder { return cyrusadmin.Folder{UniqueID: id, LastUID: uid} }
	first := copies{backend: folders{"busy": at("1", 5), "late": at("2", 5), "deleted": at("3", 5), "replaced": at("4", 5),
		"namesake": at("5", 5), "absent": at("6", 1), "empty": at("7", 0)}}
	second := copies{
		backend: folders{"busy": at("1", 9), "late": at("2", 5), "replaced": at("8", 1), "namesake": at("5", 5),
			"absent": at("6", 1), "empty": at("7", 0)},
		replica: folders{"busy": at("1", 5), "late": at("2", 4), "namesake": at("0", 9)},
	}

	if got, want := second.behind(first), []mbox.Name{"absent", "late", "namesake"}; !slices.Equal(got, want) {
		t.Errorf(safety.Violation+"got %v, want %v", got, want)
	}
}
