package cluster

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

// logged is what nodes write into their log.
type logged struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logged) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

// lines returns those that contain all words.
func (l *logged) lines(words ...string) (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.buf.String()) {
		all := true
		for _, w := range words {
			all = all && strings.Contains(line, w)
		}
		if all {
			found = append(found, line)
		}
	}
	return found
}

func (l *logged) logger(level slog.Level) *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: level}))
}

func TestOnce(t *testing.T) {
	t.Parallel()
	var out logged
	h := newOnce(out.logger(slog.LevelInfo)).With("node", "c1").Handler()
	now := time.Now()
	say := func(after time.Duration, level slog.Level, msg string, args ...any) {
		now = now.Add(after)
		r := slog.NewRecord(now, level, msg, 0)
		r.Add(args...)
		if err := h.Handle(t.Context(), r); err != nil {
			t.Error(err)
		}
	}
	for i := range 100 {
		say(time.Second, slog.LevelWarn, "vote", "peer", "c2", "term", i, "err", errors.New("read 127.0.0.1:"+strings.Repeat("1", 1+i%5)+": refused"))
	}
	say(0, slog.LevelWarn, "vote", "peer", "c3", "err", errors.New("refused"))
	say(0, slog.LevelWarn, "vote", "peer", "c2", "err", errors.New("no route"))
	if got := out.lines("vote"); len(got) != 3 {
		t.Errorf("%d lines, want one each of c2 refused, c3 refused, c2 no route: %q", len(got), got)
	}
	say(onceQuiet+time.Second, slog.LevelWarn, "vote", "peer", "c3", "err", errors.New("refused"))
	if got := out.lines("vote"); len(got) != 4 {
		t.Errorf("after a pause: %q", got)
	}
	for range 2 {
		say(0, slog.LevelInfo, "this node is now the leader")
	}
	if got := out.lines("leader"); len(got) != 2 {
		t.Errorf("what is no warning is always news: %q", got)
	}
}

func TestReach(t *testing.T) {
	t.Parallel()
	var r reach
	now := time.Now()
	news := func(answers bool, after time.Duration) bool {
		now = now.Add(after)
		_, news := r.note("f1", answers, now)
		return news
	}
	for _, step := range []struct {
		answers bool
		after   time.Duration
		news    bool
	}{
		{true, 0, false}, {false, 0, false}, {true, time.Second, false}, // restarted
		{false, 0, false}, {false, silentAfter, true}, {false, time.Hour, false}, {true, 0, true}, {true, 0, false},
		{false, 0, false}, {false, silentAfter, true},
	} {
		if got := news(step.answers, step.after); got != step.news {
			t.Errorf("%+v: news %v", step, got)
		}
	}
}

// A node that is stopped is worth a line or two in the leader's log, not one for each try to reach it.
func TestStoppedNodeIsLoggedOnce(t *testing.T) {
	t.Parallel()
	var out logged
	r := newRig(t)
	r.configure = func(c *Config) { c.Logger = out.logger(slog.LevelDebug) }
	r.grow(1, 1)
	before := len(out.lines("level=WARN")) + len(out.lines("level=ERROR"))
	r.kill("f1")
	write(t, r.waitLeader(), activate("user.a"))
	r.eventually("many tries", func() bool { return len(out.lines("failed to heartbeat to")) > 30 })
	if said := append(out.lines("level=WARN"), out.lines("level=ERROR")...); len(said) > before+3 {
		t.Errorf("%d warnings for one stopped node: %s", len(said)-before, strings.Join(said, ""))
	}
}

// One that was removed and goes on to run knocks twice a second.
func TestRemovedNodeIsLoggedOnce(t *testing.T) {
	t.Parallel()
	var out logged
	r := newRig(t)
	r.configure = func(c *Config) { c.Logger = out.logger(slog.LevelDebug) }
	r.grow(1, 1)
	if err := r.nodes["c1"].Remove(testContext(t), "f1"); err != nil {
		t.Fatal(err)
	}
	r.eventually("it knocks", func() bool { return len(out.lines("peer refused")) > 5 })
	if said := out.lines("peer refused", "level=WARN"); len(said) != 1 {
		t.Errorf("%d warnings: %s", len(said), strings.Join(said, ""))
	}
}

func TestRepeatsOfTheLibrary(t *testing.T) {
	t.Parallel()
	var out logged
	l := newHCLog(out.logger(slog.LevelInfo), "raft")
	for term := range 50 {
		l.Warn("Election timeout reached, restarting election")
		l.Error("failed to make requestVote RPC", "target", hclog.Fmt("%v", "c2"), "error", errors.New("refused"), "term", term)
	}
	if got := out.lines("level="); len(got) != 2 {
		t.Errorf("%d lines: %q", len(got), got)
	}
}
