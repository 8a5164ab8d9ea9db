package relay

import (
	"slices"
	"testing"
	"time"

	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/mbox"
	"murder/test/kit/paircases"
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

func TestComparisonForADelivery(t *testing.T) {
	m := fsm.New()
	_, err := m.Apply(1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: fsm.SetClusterVersion{Version: fsm.Version5}},
		{Command: fsm.PutBackend{Backend: fsm.Backend{Name: "be1"}}},
		{Command: fsm.PutBackend{Backend: fsm.Backend{Name: "be2", ReplicaOf: "be1"}}}}))
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range paircases.All {
		t.Run(name, func(t *testing.T) {
			s := &Service{host: &service.Host{State: m.View}}
			backend, replica := c.Connect(t, c.HasMail)
			s.clients.put("be1", backend)
			s.clients.put("be2", replica)
			b := &barriers{reading: make(chan struct{}, 1), writing: true, log: barrierLog{passed: 1}} // the next passes at once

			lacking, _, err := s.lacking(t.Context(), "be1", b, []mbox.Name{paircases.Mailbox})
			if got := paircases.ResultOf(b.log.wanted > 0, len(lacking) > 0); got != c.HasMail || err != nil {
				t.Errorf(safety.Violation+"%s, %v; want %s", got, err, c.HasMail)
			}
		})
	}
}

func TestTreeIsComparedOnceForEarlierCallers(t *testing.T) {
	var checks sharedChecks
	checks.count("user.kim", 1) // another caller is waiting
	runs, early := 0, time.Now().Add(-time.Second)
	compare := func() ([]mbox.Name, error) {
		runs++
		return []mbox.Name{"user.kim.work"}, nil
	}

	for i, c := range []struct {
		root   mbox.Name
		called time.Time
		runs   int
	}{{"user.kim", early, 1}, {"user.kim", early, 1}, {"user.lee", early, 2}, {"user.kim", early.Add(time.Hour), 3}} {
		lacking, err := checks.share(t.Context(), c.root, c.called, compare)
		if len(lacking) != 1 || err != nil || runs != c.runs {
			t.Errorf(safety.Violation+"call %d: got %v, %v after %d comparisons", i, lacking, err, runs)
		}
	}

	checks.count("user.kim", -1)
	if len(checks.byRoot) > 0 {
		t.Errorf("checks are left: %v", checks.byRoot)
	}
}
