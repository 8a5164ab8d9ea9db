package queue

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/mbox"
	"murder/test/kit/seed"
)

const marker = "marker"

var start = time.Unix(1e9, 0)

func entry(t *testing.T, line string) Entry {
	t.Helper()
	e, err := Parse(line, mbox.Namespace{})
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// logged is an entry as the model sees it.
type logged struct {
	Entry
	position uint64 // the queue's after it was added
	safe     bool   // a batch that began later has replicated it
}

type attempt struct {
	Batch
	after int // entries had been logged when it began
}

// world drives a queue, and checks it against what has really been replicated.
type world struct {
	*testing.T
	q        *Queue
	now      time.Time
	script   []string
	log      []logged
	running  []attempt
	failures int
	history  []string
}

func newWorld(t *testing.T, script []string) *world {
	return &world{T: t, q: New(marker), now: start, script: script}
}

func (w *world) fail(format string, args ...any) {
	w.Fatalf("%s, after:\n%s", fmt.Sprintf(format, args...), strings.Join(w.history, "\n"))
}

func (w *world) add() {
	e := entry(w.T, w.script[len(w.log)])
	w.q.Add(e, w.now)
	w.log, w.history = append(w.log, logged{Entry: e, position: w.q.Position()}), append(w.history, "log "+e.Line)
}

func (w *world) begin() {
	w.now = w.now.Add(maxBackoff)
	for b, due := w.q.Next(w.now); due; b, due = w.q.Next(w.now) {
		w.history = append(w.history, fmt.Sprintf("begin %q", b.Lines))
		for _, other := range w.running {
			if slices.ContainsFunc(other.Owners, func(id mbox.UserID) bool { return slices.Contains(b.Owners, id) }) {
				w.fail("an owner is in two batches")
			}
		}

		earlierUnsafe := false
		for _, e := range w.log {
			has, own := slices.Contains(b.Lines, e.Line), slices.Contains(b.Owners, e.Owners[0]) || slices.Contains(b.Owners, e.Owners[1])
			switch {
			case e.safe:
			case e.Owners[0] != marker && own != has:
				w.fail("the batch of %q and %q do not agree", b.Owners, e.Line)
			case e.Owners[0] == marker && has && earlierUnsafe:
				w.fail("%q overtakes a change", e.Line)
			}
			earlierUnsafe = earlierUnsafe || !e.safe && e.Owners[0] != marker
		}
		w.running = append(w.running, attempt{b, len(w.log)})
	}
}

func (w *world) finish(i int, succeeded bool) {
	a := w.running[i]
	w.running, w.history = slices.Delete(w.running, i, i+1), append(w.history, fmt.Sprintf("finish %q %v", a.Lines, succeeded))
	w.q.Finish(a.Batch, succeeded, w.now)
	if !succeeded {
		w.failures++
	}

	for i, e := range w.log[:a.after] {
		name := e.Names[1]
		for _, later := range w.log[i+1 : a.after] {
			if later.Renames && later.Names[0] == name {
				name = later.Names[1]
			}
		}
		skipped := slices.ContainsFunc(w.log[a.after:], func(later logged) bool { return later.Renames && later.Names[0] == name })
		w.log[i].safe = e.safe || succeeded && !skipped && slices.Contains(a.Lines, e.Line)
	}
}

func (w *world) check() {
	lines := w.q.Lines()
	for _, e := range w.log {
		waits := w.q.Pending(e.Owners[:1], e.position) && w.q.Pending(e.Owners[1:], e.position) && w.q.Pending(nil, e.position)
		if !e.safe && (!waits || !slices.Contains(lines, e.Line)) {
			w.fail("%q counts as confirmed", e.Line)
		}
	}
}

// events returns what can happen next.
func (w *world) events(maxFailures int) (list []func()) {
	if len(w.log) < len(w.script) {
		list = append(list, w.add, func() { w.add(); w.begin() })
	}
	for i := range w.running {
		list = append(list, func() { w.finish(i, true); w.begin() })
		if w.failures < maxFailures {
			list = append(list, func() { w.finish(i, false); w.begin() })
		}
	}
	return list
}

func (w *world) drain() {
	for w.begin(); len(w.running) > 0; w.begin() {
		w.finish(0, true)
		w.check()
	}
	if q := w.q; len(q.items)+len(q.owners)+len(q.urgent)+len(q.attempted)+q.running+q.background+q.retries+q.confirmed > 0 {
		w.fail("the queue does not become empty: %+v", q)
	}
}

func TestEveryOrderOfEvents(t *testing.T) {
	for _, script := range [][]string{
		{"MAILBOX user.a.x", "MAILBOX user.b", "RENAME user.a.x user.b.x", "UNUSER a"},
		{"MAILBOX user.a.x", "RENAME user.a.x user.a.y", "RENAME user.a.y user.b.z", "RENAME user.b.z user.a.x"},
		{"MAILBOX user.a", "SUB marker 1", "MAILBOX user.a", "SUB marker 2"},
		{"RENAME user.a.x shared.y", "RENAME user.b.x shared.x", "SUB marker 1", "RENAME user.b.x shared.x"},
	} {
		var explore func(path []int)
		explore = func(path []int) {
			w := newWorld(t, script)
			for _, choice := range path {
				w.events(1)[choice]()
			}
			w.check()

			choices := len(w.events(1))
			w.drain()
			for choice := range choices {
				explore(append(slices.Clip(path), choice))
			}
		}
		explore(nil)
	}
}

func TestRandomEvents(t *testing.T) {
	random := seed.Rand(t)
	for range 30 {
		var script []string
		for i := range 80 {
			a, b := random.IntN(30), random.IntN(30)
			script = append(script, []string{fmt.Sprintf("MAILBOX user.u%d", a), fmt.Sprintf("APPEND user.u%d.x", a), fmt.Sprintf("META u%d", a),
				fmt.Sprintf("RENAME user.u%d.x user.u%d.x", a, b), fmt.Sprint("SUB marker ", i)}[random.IntN(5)])
		}

		w := newWorld(t, script)
		for len(w.log) < len(script) {
			events := w.events(20)
			events[random.IntN(len(events))%max(2, random.IntN(8))]()
			w.q.Want([]mbox.UserID{mbox.UserID(fmt.Sprint("u", random.IntN(30)))}, w.q.Position())
			w.check()
		}
		w.drain()
	}
}

func all(q *Queue, now time.Time) (batches []Batch) {
	for b, due := q.Next(now); due; b, due = q.Next(now) {
		batches = append(batches, b)
	}
	return batches
}

func TestBarrierOvertakesBacklog(t *testing.T) {
	q := New(marker)
	for i := range 100 {
		q.Add(entry(t, fmt.Sprint("MAILBOX user.u", i)), start)
	}
	if early := all(q, start); len(early) > 0 {
		t.Fatalf("batches begin before their commands have ended: %v", early)
	}
	if backlog := all(q, start.Add(settleTime)); len(backlog) != maxBackground {
		t.Fatalf("the backlog takes %d lanes", len(backlog))
	}

	q.Want([]mbox.UserID{"u99"}, q.Position())
	if got := all(q, start.Add(settleTime)); len(got) != 1 || got[0].Owners[0] != "u99" {
		t.Errorf("after a barrier: %v", got)
	}
}

// Clients do not wait while a pair is not protected, so a user can rename another folder during every batch.
func TestRenamesOfOtherFoldersDelayNothing(t *testing.T) {
	q, now := New(marker), start.Add(settleTime)
	q.Add(entry(t, "MAILBOX user.a"), start)
	q.Add(entry(t, "MAILBOX user.a.x"), start)
	b := all(q, now)[0]
	q.Add(entry(t, "RENAME user.a.x user.a.y"), now)
	q.Finish(b, true, now)

	if q.Pending(nil, 1) || !q.Pending(nil, 2) {
		t.Errorf("the queue has %q", q.Lines())
	}
}

func TestTargetOfAMoveComesFirst(t *testing.T) {
	q := New(marker)
	for _, line := range []string{"MAILBOX user.a", "DOUBLEMAILBOX user.a user.a.x", "APPEND user.a.x"} {
		q.Add(entry(t, line), start)
	}
	if got := all(q, start.Add(settleTime))[0].Lines; len(got) != 3 || got[0] != "APPEND user.a.x" {
		t.Errorf("got %q", got)
	}
}

func TestCopyDoesNotSpreadAFailure(t *testing.T) {
	q, now := New(marker), start.Add(settleTime)
	q.Add(entry(t, "MAILBOX corrupt"), start)
	q.Add(entry(t, "DOUBLEMAILBOX news user.a"), start)

	q.Finish(all(q, now)[1], false, now)
	if got := all(q, now)[0].Lines; !slices.Equal(got, []string{"MAILBOX user.a"}) {
		t.Errorf("the retry has %q", got)
	}
}

func TestOwnersOfNonMail(t *testing.T) {
	q := New(marker)
	for _, line := range []string{"APPEND user.a", "MAILBOX user.b.#calendars.Inbox", "SUB c user.b.#calendars.Default", "USER d",
		"RENAME user.e.#addressbooks.x DELETED.user.e.#addressbooks.x.1"} {
		q.Add(entry(t, line), start)
	}
	if got := slices.Sorted(slices.Values(q.OwnersOfNonMail())); !slices.Equal(got, []mbox.UserID{"b", "c", "e"}) {
		t.Errorf("got %q", got)
	}
}

func TestFailingOwnerIsNamedAndSpacedOut(t *testing.T) {
	q, now := New(marker), start.Add(settleTime)
	q.Add(entry(t, "MAILBOX user.a"), start)
	for range 2 {
		q.Finish(all(q, now)[0], false, now)
	}
	q.Add(entry(t, "MAILBOX user.b"), start)
	if got := all(q, now); len(got) != 1 || got[0].Owners[0] != "b" {
		t.Errorf("during the backoff: %v", got)
	}
	if got := all(q, now.Add(minBackoff)); len(got) != 1 || !got[0].Retry {
		t.Errorf("after the backoff: %v", got)
	}

	if got := q.Stalled([]mbox.UserID{"a", "c"}, now.Add(time.Second)); !slices.Equal(got, []mbox.UserID{"a"}) {
		t.Errorf("stalled: %q", got)
	}
	for i := range maxRetries {
		q.Add(entry(t, fmt.Sprint("MAILBOX user.u", i)), start)
	}
	all(q, now)
	if got := q.Stalled(nil, now.Add(time.Second)); got != nil {
		t.Errorf("many are stalled, but %q are blamed", got)
	}
}

// With the mode require, a late barrier that names no owner defers the mail of the whole backend.
func TestStalledOwnersAreNamedWhileOthersSucceed(t *testing.T) {
	q, now := New(marker), start
	attempt := func(user string, succeeded bool) {
		q.Add(entry(t, "MAILBOX user."+user), now)
		q.Want([]mbox.UserID{mbox.UserID(user)}, q.Position())
		now = now.Add(time.Millisecond)
		for b, ok := q.Next(now); ok; b, ok = q.Next(now) {
			q.Finish(b, succeeded && !b.Retry, now)
		}
	}

	for i := range maxStalled {
		attempt(fmt.Sprint("u", i), false)
	}
	if got := q.Stalled(nil, now.Add(time.Second)); got != nil {
		t.Errorf("nothing has succeeded, but %q are blamed", got)
	}

	attempt("healthy", true)
	if got := q.Stalled(nil, now.Add(time.Second)); len(got) != maxStalled {
		t.Errorf("after a success: %q, want %d owners", got, maxStalled)
	}

	attempt("another", false)
	attempt("healthy", true)
	if got := q.Stalled(nil, now.Add(time.Second)); got != nil {
		t.Errorf("too many are stalled, but %q are blamed", got)
	}
}

func TestIdleQueueProbesTheReplica(t *testing.T) {
	q, now := New(marker), start
	run := func(replicaWorks bool) (probes int) {
		now = now.Add(time.Second)
		q.Probe(now, now)
		for b, ok := q.Next(now); ok; b, ok = q.Next(now) {
			isProbe := b.Lines[0] == probe.Line
			if q.Finish(b, isProbe && replicaWorks, now); isProbe {
				probes++
			}
		}
		return probes
	}

	for i := range maxRetries + 1 {
		q.Add(entry(t, fmt.Sprint("MAILBOX user.u", i)), now)
		if run(true) > 0 {
			t.Fatalf("%d stalled owners need no probe", i)
		}
	}
	if run(false) == 0 || q.Stalled(nil, now.Add(time.Second)) != nil {
		t.Error("no probe was sent, or owners are blamed although it has failed")
	}
	if run(true) != 1 || len(q.Stalled(nil, now)) != maxRetries+1 || run(true) != 0 {
		t.Errorf("want one more probe, and then all owners: %q", q.Stalled(nil, now))
	}
}
