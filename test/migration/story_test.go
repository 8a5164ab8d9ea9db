//go:build cyrus

package migration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// stretch is how long the load lasts, at least, between two steps of a story. 0 is for the short form of make test-cyrus.
var stretch, _ = time.ParseDuration(os.Getenv("MURDER_MIGRATION"))

// lasting is how long the load of a whole story lasts at least, and a long outage.
const lasting = time.Minute

// whole skips a story that belongs to the whole alone.
func whole(t *testing.T) {
	t.Helper()
	if stretch == 0 {
		t.Skip("make test-migration tells it")
	}
}

// story is a world under load.
type story struct {
	*World
	*Load
	t           *testing.T
	excused     []window
	interrupted []Event // by a signal to their backend
	lasted      bool    // a load has lasted long enough
}

// window is a time in which changes may be refused, for nobody was there who could decide.
type window struct{ from, to time.Time }

// excuse lets changes be refused that were asked for, or waited, since a moment and until now.
func (s *story) excuse(from time.Time) { s.excused = append(s.excused, window{from, time.Now()}) }

func (s *story) isExcused(e Event) bool {
	return slices.Contains(s.interrupted, e) || slices.ContainsFunc(s.excused, func(w window) bool { return e.At.Before(w.to) && e.At.Add(e.Took).After(w.from) })
}

// begin starts a world with the mailboxes of the load, and the load at Cyrus's frontends. Both end with the test.
func begin(t *testing.T, o Options) *story {
	t.Helper()
	s := prepare(t, o)
	s.Load = s.Begin()
	return s
}

// beginAtOurs is begin where old is followed already, and users and mail come in through our frontend alone.
func beginAtOurs(t *testing.T) *story {
	t.Helper()
	s := prepare(t, Options{Frontends: -1})
	s.follow()
	s.Load = s.Begin(s.ours())
	return s
}

func prepare(t *testing.T, o Options) *story {
	t.Helper()
	cyrus.Require(t)
	if stretch > 0 && !o.Machines { // those are in a process of their own
		t.Parallel()
		// Cyrus signs on anew for each change, and by SCRAM that takes much of a machine that tells several stories.
		if o.Conf == nil {
			o.Conf = map[string][]string{}
		}
		o.Conf[""] = append(o.Conf[""], "force_sasl_client_mech: PLAIN")
	}
	w, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	s := &story{World: w, t: t}
	t.Cleanup(func() {
		if s.Load != nil {
			s.Rest()
		}
		if t.Failed() {
			t.Log(w.Logs(100))
			if w.Cluster != nil {
				t.Log(w.Cluster.Logs(30))
			}
		}
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := w.Prepare(); err != nil {
		t.Fatal(err)
	}
	return s
}

// goOn lets the load go on for a while.
func (s *story) goOn() {
	s.t.Helper()
	if err := s.GoOn(25, stretch); err != nil {
		s.t.Fatal(err)
	}
}

// rest ends the load. In a whole story the first one lasts a minute at least.
func (s *story) rest() {
	if stretch > 0 && !s.lasted {
		time.Sleep(time.Until(s.began.Add(lasting)))
	}
	s.lasted = true
	s.Rest()
}

// breathe lets// breathe lets a few changes through.
func (s *story) breathe() {
	s.t.Helper()
	if err := s.GoOn(15, 0); err != nil {
		s.t.Fatal(err)
	}
}

// migrate changes the phase.
func (s *story) migrate(do string, args ...string) admin.MigrationAnswer {
	s.t.Helper()
	began := time.Now()
	answer, err := s.Insist(s.t.Context(), do, args...)
	if err != nil {
		s.t.Fatalf("%v; it said %+v", err, answer)
	}
	s.t.Logf("%s: phase %s after %s at %s, writes held for %s", do, answer.Status.Phase, time.Since(began).Round(time.Millisecond),
		answer.Status.Leader, answer.Held)
	return answer
}

// follow begins to follow old, and waits until the whole map is here.
func (s *story) follow() {
	s.t.Helper()
	if m := s.migrate("follow").Status; m.Stream != admin.StreamFollowing {
		s.t.Fatalf("follow has ended before the map is here: %+v", m)
	}
}

// check asks until nothing stands against the next step: a backend that has written to old lately does.
func (s *story) check() {
	s.t.Helper()
	var found []admin.Obstacle
	for end := time.Now().Add(patience); ; time.Sleep(queueEvery) {
		told, err := s.ask(s.t.Context(), &found, "check")
		if err == nil {
			return
		}
		if !told || time.Now().After(end) {
			s.t.Fatalf("check: %v; it found %+v", err, found)
		}
	}
}

// await waits until the status is as it should be.
func (s *story) await(what string, is func(admin.MigrationStatus) bool) admin.MigrationStatus {
	s.t.Helper()
	var last admin.MigrationStatus
	if err := eventually(func() (err error) {
		if last, err = s.Migration(s.t.Context()); err == nil && !is(last) {
			err = errors.New("not yet")
		}
		return err
	}); err != nil {
		s.t.Fatalf("waiting for %s: %v; status: %+v", what, err, last)
	}
	return last
}

// refused asks for a change of phase that something stands against, which the answer must name.
func (s *story) refused(named, do string, args ...string) {
	s.t.Helper()
	before, err := s.Migration(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	answer, err := s.Migrate(s.t.Context(), do, args...)
	if err == nil {
		s.t.Errorf("%s is not refused: %+v", do, answer)
	} else if text := fmt.Sprintf("%+v %v", answer.Obstacles, err); !strings.Contains(text, named) {
		s.t.Errorf("%s does not name %q: %s", do, named, text)
	}
	if after, err := s.Migration(s.t.Context()); err != nil || after.Phase != before.Phase {
		s.t.Errorf("the refused %s has changed the phase from %q to %q (%v)", do, before.Phase, after.Phase, err)
	}
}

// lead turns the names of some backends, of all if none is named.
func (s *story) lead(toOurs bool, backends ...string) {
	s.t.Helper()
	if len(backends) == 0 {
		backends = s.Names()
	}
	if err := s.Lead(toOurs, backends...); err != nil {
		s.t.Fatal(err)
	}
}

// judge ends the load and says what was wrong. The maps of the named servers are compared with old's; without any that of
// our frontend.
func (s *story) judge(maps ...string) {
	t := s.t
	t.Helper()
	if len(maps) == 0 {
		maps = []string{s.Cluster.Addr("f1", "mupdate")}
	}
	s.rest()
	tally, err := s.End(maps...)
	if err != nil {
		t.Fatal(err)
	}
	s.report(tally)
	if s.Cluster != nil {
		s.Cluster.AwaitEqual(t)
	}
}

// judgeAlone is judge where old is dead: there is no map to compare but what the backends hold.
func (s *story) judgeAlone() {
	s.t.Helper()
	s.compareBackends()
	tally, err := s.End()
	if err != nil {
		s.t.Fatal(err)
	}
	s.report(tally)
	s.Cluster.AwaitEqual(s.t)
}

// compareBackends ends the load and compares our map with what the backends hold. Only changes that were refused may have
// left traces. Cyrus: ctl_mboxlist also names what has no partition in the map, as old tells it after RENAME and DELETE.
func (s *story) compareBackends() {
	s.t.Helper()
	s.rest()
	rows, err := s.Rows(s.Cluster.Addr("f1", "mupdate"))
	if err != nil {
		s.t.Fatal(err)
	}
	for _, n := range s.Backends() {
		drift, err := n.Drift()
		if err != nil {
			s.t.Error(err)
		}
		for line := range strings.Lines(drift) {
			what, name, _ := strings.Cut(strings.TrimSpace(line), ": ")
			if what == "Force Activate" && rows[name].Location == n.Server+"!" {
				continue
			}
			if s.t.Logf("%s: %s %s", n.Name, what, name); !s.wasRefused(name) {
				s.t.Errorf("%s has it otherwise than our map, although nobody was refused to change it: %s (%+v)", n.Name, name, rows[name])
			}
		}
	}
}

// wasRefused reports whether somebody of the load was refused to change a mailbox.
func (s *story) wasRefused(mailbox string) bool {
	for _, part := range strings.Split(mailbox, ".") {
		if strings.HasPrefix(part, s.name) && len(s.where(func(e Event) bool {
			return e.kind == change && !e.good && slices.Contains(strings.FieldsFunc(e.What, func(r rune) bool { return r == '.' || r == ' ' }), part)
		})) > 0 {
			return true
		}
	}
	return false
}

// report writes what a run brought, and fails for each complaint.
func (s *story) report(tally Tally) {
	t := s.t
	t.Helper()
	t.Log(tally)
	refused := len(tally.Refused) + len(tally.Failed)
	tally.Refused = slices.DeleteFunc(tally.Refused, s.isExcused)
	tally.Failed = slices.DeleteFunc(tally.Failed, s.isExcused)
	if n := refused - len(tally.Refused) - len(tally.Failed); n > 0 {
		t.Logf("%d refusals are excused", n)
	}
	complaints := tally.Complaints()
	for i, c := range complaints {
		if i == 40 {
			t.Errorf("and %d more", len(complaints)-i)
			break
		}
		t.Error(c)
	}
	if dir := os.Getenv("MURDER_KEEP"); dir != "" {
		path := filepath.Join(os.TempDir(), strings.ReplaceAll(t.Name(), "/", "-")+".answers")
		if err := s.write(path); err != nil {
			t.Error(err)
		}
		t.Logf("every answer: %s", path)
	}
}

// The load itself is refused nothing where old is alone, nor are moves and pushes. The maps that are compared are those of
// Cyrus's frontends.
func TestOldAlone(t *testing.T) {
	s := begin(t, Options{Alone: true})
	s.goOn()
	s.move(s.movers("a", 4))
	s.goOn()
	s.rest()
	s.push(s.Backends()...)
	var slaves []string
	for _, n := range s.Frontends() {
		slaves = append(slaves, n.Addr(cyrus.MupdatePort))
	}
	s.judge(slaves...)
}
