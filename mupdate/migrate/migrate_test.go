package migrate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"murder/internal/mbox"
	"murder/test/kit/oldmaster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func rig(t *testing.T) (*oldmaster.Master, *Master) {
	t.Helper()
	old, err := oldmaster.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(old.Close)
	old.SetTick(time.Hour)
	return old, connect(t, old, oldmaster.Password)
}

func connect(t *testing.T, old *oldmaster.Master, password string) *Master {
	m := New(Config{Address: old.Addr(), User: oldmaster.User, Password: password, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	t.Cleanup(m.Close)
	return m
}

func write(kind mbox.Kind, name mbox.Name, at mbox.Location) mbox.Write {
	w := mbox.Write{Kind: kind, Name: name, Location: at}
	if kind == mbox.Activate {
		w.ACL = "a\tlrs\t"
	}
	return w
}

// The verdicts are the master's, and it survives what would end it.
func TestPass(t *testing.T) {
	t.Parallel()
	old, m := rig(t)
	for _, step := range []struct {
		kind mbox.Kind
		at   mbox.Location
		want mbox.Verdict
	}{
		{mbox.Delete, "", mbox.Verdict{}},
		{mbox.Deactivate, "a!p", mbox.Verdict{Outcome: mbox.NotExist}},
		{mbox.Reserve, "a!p", mbox.Verdict{}},
		{mbox.Reserve, "b!p", mbox.Verdict{Outcome: mbox.Exists, Holder: "a!p"}},
		{mbox.Deactivate, "b!p", mbox.Verdict{Outcome: mbox.NotActive}},
		{mbox.Deactivate, "a!p", mbox.Verdict{}},
		{mbox.Activate, "a!p", mbox.Verdict{}},
		{mbox.Activate, "b!", mbox.Verdict{}},
		{mbox.Reserve, "b!p", mbox.Verdict{}}, // its own, which a push has activated
		{mbox.Reserve, "a!p", mbox.Verdict{Outcome: mbox.Exists, Holder: "b!"}},
		{mbox.Deactivate, "b!", mbox.Verdict{}},
		{mbox.Delete, "", mbox.Verdict{}},
		{mbox.Delete, "", mbox.Verdict{}},
	} {
		if v, err := m.Pass(t.Context(), write(step.kind, "user.a", step.at)); err != nil || v != step.want {
			t.Errorf("%v %s: %+v, %v, want %+v", step.kind, step.at, v, err, step.want)
		}
	}
	if n := old.Counts().Crashes; n != 0 {
		t.Errorf("it died %d times", n)
	}
	if _, software, mech := m.About(); software != "Cyrus IMAP 3.6.1" || mech != "SCRAM-SHA-256" {
		t.Errorf("about %q, %q", software, mech)
	}
}

func TestBring(t *testing.T) {
	t.Parallel()
	old, m := rig(t)
	states := []mbox.Entry{
		{}, {State: mbox.Active, Location: "a!p", ACL: "x\tl\t"}, {State: mbox.Active, Location: "b!", ACL: "y\tl\t"},
		{State: mbox.Reserved, Location: "a!p"}, {State: mbox.Reserved, Location: "b!p"},
	}
	for _, from := range states {
		for _, to := range states {
			from.Name = "user.a"
			old.Set(from)
			err := m.Bring(t.Context(), "user.a", to, to.State != mbox.Absent)
			if to.State != mbox.Absent {
				to.Name = "user.a"
			}
			if got := old.Get("user.a"); err != nil || got != to {
				t.Errorf("from %+v: %+v, %v, want %+v", from, got, err, to)
			}
		}
	}
	if n := old.Counts().Crashes; n != 0 {
		t.Errorf("it died %d times", n)
	}
}

// rows is a Receiver that keeps what a map would.
type rows struct {
	mu       sync.Mutex
	records  map[mbox.Name]mbox.Entry
	complete chan struct{}
}

func newRows() *rows {
	return &rows{records: make(map[mbox.Name]mbox.Entry), complete: make(chan struct{}, 10)}
}

func (r *rows) Row(e mbox.Entry, deleted bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if deleted {
		delete(r.records, e.Name)
	} else {
		r.records[e.Name] = e
	}
	return nil
}

func (r *rows) Complete() error { r.complete <- struct{}{}; return nil }

func (r *rows) get(name mbox.Name) mbox.Entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.records[name]
}

// A change is there after a Noop, and soon without one; a stream that breaks comes back, and a dump that breaks off is
// not complete.
func TestStream(t *testing.T) {
	t.Parallel()
	old, m := rig(t)
	be := &oldmaster.Backend{Server: "be1", Master: old.Addr}
	if err := be.Create("user.a", "a\tl\t"); err != nil {
		t.Fatal(err)
	}
	if err := m.Noop(t.Context()); err == nil {
		t.Error("Noop without a stream")
	}
	got := newRows()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	follow := func() { ended <- m.Stream(ctx, got) }
	go follow()
	<-got.complete
	if e := got.get("user.a"); e.State != mbox.Active || e.ACL != "a\tl\t" {
		t.Errorf("from the dump: %+v", e)
	}
	if err := be.Rename("user.a", "user.b", "a\tl\t"); err != nil {
		t.Fatal(err)
	}
	if err := m.Noop(t.Context()); err != nil || got.get("user.a").State != mbox.Absent || got.get("user.b").Location != "be1!" {
		t.Errorf("after a Noop: %v, %+v, %+v", err, got.get("user.a"), got.get("user.b"))
	}
	if err := be.Expire("user.b"); err != nil {
		t.Fatal(err)
	}
	for got.get("user.b").State != mbox.Absent { // nobody asks but the stream itself
		time.Sleep(time.Millisecond)
	}

	old.DieInDump(1)
	old.Set(mbox.Entry{Name: "x", Location: "a!p", State: mbox.Active}, mbox.Entry{Name: "y", Location: "a!p", State: mbox.Active})
	if err := old.Restart(); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err == nil {
		t.Error("no reason for the end")
	}
	go follow()
	if err := <-ended; err == nil || len(got.complete) != 0 || got.get("x").State == mbox.Absent {
		t.Errorf("a dump that broke off: %v", err)
	}
	go follow()
	<-got.complete
	if got.get("y").State != mbox.Active {
		t.Error("the whole dump did not come")
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// While the master hangs a write that is passed on gets no answer, and none is invented; once it wakes up, writes go on
// in the order of each name.
func TestPassWhileItHangs(t *testing.T) {
	t.Parallel()
	old, m := rig(t)
	if v, err := m.Pass(t.Context(), write(mbox.Activate, "user.a", "a!p")); err != nil {
		t.Fatal(v, err)
	}
	old.Hang()
	m.limit.pass, m.limit.look = time.Second, 20*time.Millisecond
	if _, err := m.Pass(t.Context(), write(mbox.Activate, "user.a", "b!p")); !errors.Is(err, mbox.ErrUnknownOutcome) {
		t.Errorf("on its way when it hung: %v", err)
	}
	m.limit.pass = 10 * time.Millisecond
	if _, err := m.Pass(t.Context(), write(mbox.Activate, "user.a", "c!p")); !errors.Is(err, mbox.ErrUnavailable) || errors.Is(err, mbox.ErrUnknownOutcome) {
		t.Errorf("never sent: %v", err)
	}
	old.Wake()
	m.limit.pass = time.Minute
	if v, err := m.Pass(t.Context(), write(mbox.Activate, "user.a", "d!p")); err != nil || v.Outcome != mbox.Done {
		t.Errorf("afterwards: %+v, %v", v, err)
	}
	var places []string
	for _, w := range old.Writes() {
		places = append(places, string(w.Location))
	}
	if s := strings.Join(places, " "); s != "a!p b!p d!p" {
		t.Errorf("it did %s", s)
	}
}

// While the master hangs one write waits for each connection, and no other.
func TestBringWhileItHangs(t *testing.T) {
	t.Parallel()
	old, m := rig(t)
	e := mbox.Entry{State: mbox.Active, Location: "a!p"}
	for i := range 100 { // connects
		if err := m.Bring(t.Context(), mbox.Name(fmt.Sprint("user.u", i)), e, true); err != nil {
			t.Fatal(err)
		}
	}
	old.Hang()
	var waited int
	for i := range 100 {
		err := m.Bring(t.Context(), mbox.Name(fmt.Sprint("user.u", i)), e, true)
		want := mbox.ErrUnavailable
		if !errors.Is(err, errStuck) {
			want = mbox.ErrUnknownOutcome // it was sent
			waited++
		}
		if !errors.Is(err, want) {
			t.Errorf("%v", err)
		}
		m.limit.bring = 50 * time.Millisecond // the first has shown the real one
	}
	if waited != lanes {
		t.Errorf("%d writes waited, want one for each of %d connections", waited, lanes)
	}
	old.Wake()
	m.limit.bring = time.Minute
	for i := range 100 {
		name := mbox.Name(fmt.Sprint("user.u", i))
		err := errStuck
		for errors.Is(err, errStuck) {
			err = m.Bring(t.Context(), name, e, true)
		}
		if err != nil || old.Get(name).State != mbox.Active {
			t.Errorf("%s: %v", name, err)
		}
	}
	if n := old.Counts().Most; n > lanes {
		t.Errorf("%d connections", n)
	}
}

// Writes by many go on over a crash of the master: none is lost, none is refused.
func TestCrashes(t *testing.T) {
	t.Parallel()
	old, m := rig(t)
	killer := &oldmaster.Backend{Server: "be9", Master: old.Addr}
	var all sync.WaitGroup
	all.Go(func() {
		for old.Counts().Crashes < 2 {
			killer.Expire("user.never")
		}
	})
	for i := range 20 {
		all.Go(func() {
			for j := range 10 {
				name := mbox.Name(fmt.Sprintf("user.u%d.%d", i, j))
				if v, err := m.Pass(t.Context(), write(mbox.Activate, name, "a!p")); err != nil || v.Outcome != mbox.Done {
					t.Errorf("%s: %+v, %v", name, v, err)
				}
			}
		})
	}
	all.Wait()
	if n := old.Counts().Crashes; n != 2 {
		t.Errorf("%d crashes", n)
	}
	if n := len(old.Map()); n != 200 {
		t.Errorf("%d mailboxes", n)
	}
	old.Stop()
	if _, err := m.Pass(t.Context(), write(mbox.Activate, "user.z", "a!p")); !errors.Is(err, mbox.ErrUnavailable) && !errors.Is(err, mbox.ErrUnknownOutcome) {
		t.Errorf("while it is stopped: %v", err)
	}
}

// Whatever else is in the master's place is told by a sentence of its own.
func TestWrongMasters(t *testing.T) {
	t.Parallel()
	old, _ := rig(t)
	ask := func(m *Master) string {
		_, _, err := m.Find(t.Context(), "user.a")
		if err == nil {
			t.Error("it was taken for the master")
			return ""
		}
		return err.Error()
	}
	var said []string
	expect := func(got, want string) {
		t.Helper()
		if !strings.Contains(got, want) || slices.Contains(said, want) {
			t.Errorf("%s, want %q", got, want)
		}
		said = append(said, want)
	}
	expect(ask(connect(t, old, "wrong")), "refuses the login of murder")
	old.FollowAs("mupdate.example.org")
	expect(ask(connect(t, old, oldmaster.Password)), "follows mupdate.example.org")
	old.FollowAs("")
	nobody := connect(t, old, oldmaster.Password)
	greets := func(line string) *Master {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { ln.Close() })
		go func() {
			for {
				nc, err := ln.Accept()
				if err != nil {
					return
				}
				fmt.Fprintf(nc, "* AUTH \"PLAIN\"\r\n%s\r\n", line)
				buf := make([]byte, 1000)
				nc.Read(buf)
				fmt.Fprint(nc, "A01 OK \"Authenticated\"\r\n")
				nc.Read(buf)
				nc.Close()
			}
		}()
		m := New(Config{Address: ln.Addr().String(), User: "u", Password: "p"})
		t.Cleanup(m.Close)
		return m
	}
	expect(ask(greets("* OK [CAPABILITY IMAP4rev1] be1 Cyrus IMAP 3.6.1 server ready")), "not a MUPDATE server")
	expect(ask(greets(`* OK MUPDATE "c1" "murder" "1.0" "(master)"`)), "if that is this cluster")
	other := greets(`* OK MUPDATE "other.example" "Cyrus IMAP" "3.6.1" "(master)"`)
	other.name = "mupdate.example.org"
	expect(ask(other), "master of another Murder")
	old.Stop()
	expect(ask(nobody), "nothing is listening there")
	expect(ask(New(Config{Address: "old.invalid"})), "unknown host old.invalid")
}
