package storage

import (
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/peer/outcome"
)

// badStore is a log on a disk that fails, or hangs until a test lets it go.
type badStore struct {
	*raft.InmemStore
	err   error
	hangs chan struct{}
}

func (s *badStore) StoreLogs(l []*raft.Log) error {
	s.wait()
	if s.err != nil {
		return s.err
	}
	return s.InmemStore.StoreLogs(l)
}

func (s *badStore) GetLog(index uint64, l *raft.Log) error {
	s.wait()
	return s.InmemStore.GetLog(index, l)
}

func (s *badStore) wait() {
	if s.hangs != nil {
		<-s.hangs
	}
}

func TestStoreFailureStops(t *testing.T) {
	t.Parallel()
	codes := make(chan int, 1)
	g := newWatchdog(&badStore{InmemStore: raft.NewInmemStore(), err: syscall.ENOSPC},
		slog.New(slog.DiscardHandler), func(code int, reason string) {
			if !strings.Contains(reason, "no space left") {
				t.Errorf("reason: %s", reason)
			}
			codes <- code
		})
	g.StoreLog(&raft.Log{Index: 1})
	if code := <-codes; code != outcome.ExitStore {
		t.Errorf("exit %d", code)
	}
}

func TestStoreHangStops(t *testing.T) {
	t.Parallel()
	for what, call := range map[string]func(*watchdog){
		"writing": func(g *watchdog) { g.StoreLog(&raft.Log{Index: 1}) },
		"reading": func(g *watchdog) { g.GetLog(1, new(raft.Log)) },
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			codes := make(chan int, 1)
			hangs := make(chan struct{})
			g := newWatchdog(&badStore{InmemStore: raft.NewInmemStore(), hangs: hangs},
				slog.New(slog.DiscardHandler), func(code int, _ string) { codes <- code })
			g.alarm, g.limit = 12*time.Millisecond, 40*time.Millisecond
			g.start()
			done := make(chan struct{})
			go func() { call(g); close(done) }()
			select {
			case code := <-codes:
				if code != outcome.ExitStore {
					t.Errorf("exit %d", code)
				}
			case <-time.After(10 * time.Second):
				t.Error("a call that hangs is waited for")
			}
			close(hangs)
			<-done
			g.stop()
		})
	}
}

func TestPauseIsNotBlamedOnTheDisk(t *testing.T) {
	t.Parallel()
	const interval = storeAlarm / 12
	for name, c := range map[string]struct{ begun, check, want time.Duration }{ // since the previous check
		"no pause":         {begun: -time.Second, check: interval, want: time.Second + interval},
		"before the pause": {begun: -time.Second, check: time.Minute, want: time.Second + interval},
		"after the pause":  {begun: time.Minute, check: time.Minute + time.Millisecond, want: 0},
	} {
		g, last := newWatchdog(raft.NewInmemStore(), slog.New(slog.DiscardHandler), nil), time.Now()
		g.calls[1] = call{"writing entries", last.Add(c.begun)}

		now := last.Add(c.check)
		g.discountPause(last, now)
		if age := now.Sub(g.calls[1].begun); age != c.want {
			t.Errorf("%s: the call is %s old, want %s", name, age, c.want)
		}
	}
}

// A missing key or a compacted entry is no failure.
func TestStoreMisses(t *testing.T) {
	t.Parallel()
	g := newWatchdog(raft.NewInmemStore(), slog.New(slog.DiscardHandler), func(int, string) { t.Error("exit") })
	if err := g.GetLog(5, new(raft.Log)); err == nil {
		t.Error("found an entry that is not there")
	}
	if _, err := g.Get([]byte("x")); err == nil {
		t.Error("found a key that is not there")
	}
}

func TestDeleteRangeInSteps(t *testing.T) {
	t.Parallel()
	g := newWatchdog(raft.NewInmemStore(), slog.New(slog.DiscardHandler), func(int, string) { t.Error("exit") })
	var logs []*raft.Log
	for i := range uint64(3 * deleteStep) {
		logs = append(logs, &raft.Log{Index: i + 1})
	}
	g.StoreLogs(logs)
	if err := g.DeleteRange(1, 2*deleteStep+5); err != nil {
		t.Fatal(err)
	}
	if first, _ := g.FirstIndex(); first != 2*deleteStep+6 {
		t.Errorf("first index %d", first)
	}
	if err := g.DeleteRange(3*deleteStep-10, 3*deleteStep); err != nil {
		t.Fatal(err)
	}
	if last, _ := g.LastIndex(); last != 3*deleteStep-11 {
		t.Errorf("last index %d", last)
	}
}
