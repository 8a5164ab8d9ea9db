package moves

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/moves/move"
	"murder/test/kit/dialogue"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
	"murder/test/kit/seed"
	"murder/test/kit/wait"
)

// moveSite is a cluster with one frontend before three backends. Relays let a test act at an exact moment of a move.
type moveSite struct {
	cluster  *harness.Cluster
	servers  []string
	backends []mailuser.Backend // their own addresses, without a relay
	relays   []*dialogue.Relay  // from the cluster to each backend
	basic    bool               // demo backends
	frontend *admin.Client

	users    atomic.Int32
	listener atomic.Pointer[func(link, dialogue.Line) dialogue.Fate]
}

// link says who talks through a relay.
type link int

const (
	fromCluster link = iota // a worker or the frontend, to a backend
	fromPeer                // a backend to another
	toMUPDATE               // a backend to the cluster
)

const moveUsers = 60

func must[T any](t testing.TB) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func claimNet(t *testing.T) *loopback.Net {
	net := must[*loopback.Net](t)(loopback.Claim())
	t.Cleanup(func() { net.Release() })
	return net
}

// start starts the cluster, whose backends the arguments describe.
func (s *moveSite) start(t *testing.T, net *loopback.Net, coordinators int, args ...string) {
	args = append(args, "--set", "move.retry_delay=200ms", "--set", "cluster.timing=wan")
	for i := range moveUsers {
		args = append(args, "--user", fmt.Sprintf("m%02d:labpass", i+1))
	}
	s.cluster = harness.Start(t, harness.Options{Net: net, Coordinators: coordinators, Args: args, Moves: true})
	s.frontend = must[*admin.Client](t)(s.cluster.Admin("f1"))
	t.Cleanup(s.frontend.Close)
}

func (s *moveSite) relay(t *testing.T, kind link, addr, target string) *dialogue.Relay {
	r := must[*dialogue.Relay](t)(dialogue.Listen(addr, target))
	t.Cleanup(r.Close)
	r.Decide(func(l dialogue.Line) dialogue.Fate {
		if listen := s.listener.Load(); listen != nil {
			return (*listen)(kind, l)
		}
		return dialogue.Pass
	})
	return r
}

// listen shows every line of every relay to f, until the test ends or listens again.
func (s *moveSite) listen(t *testing.T, f func(link, dialogue.Line) dialogue.Fate) {
	s.listener.Store(&f)
	t.Cleanup(func() { s.listener.Store(nil) })
}

// moment is a point in a move: the first command in a step, or the nth line with a text on a link.
type moment struct {
	step string
	link link
	text string
	nth  int
	late bool // counts from the user's XFER
}

func (m moment) String() string {
	if m.step != "" {
		return m.step
	}
	return fmt.Sprint(strings.Trim(m.text, "* "), " ", max(m.nth, 1), map[bool]string{true: " of the switch"}[m.late])
}

// trigger is an action that waits for its moment.
type trigger struct {
	fired atomic.Bool
	xfers atomic.Int32 // that were sent for the user
	done  chan struct{}
	fire  func()
	// fate decides about each line after the action.
	fate atomic.Pointer[func(link, dialogue.Line) dialogue.Fate]
}

// at runs action once, while the line of the moment waits in its relay.
func (s *moveSite) at(t *testing.T, u mailuser.User, m moment, action func()) *trigger {
	tr := &trigger{done: make(chan struct{})}
	tr.fire = func() {
		if tr.fired.CompareAndSwap(false, true) {
			defer close(tr.done)
			action()
		}
	}
	var matches atomic.Int32
	s.listen(t, func(kind link, l dialogue.Line) dialogue.Fate {
		isXfer := kind == fromCluster && l.Client && strings.Contains(l.Text, " XFER ")
		if isXfer && strings.Contains(l.Text, u.Name) {
			tr.xfers.Add(1)
		}
		switch {
		case tr.fired.Load(), strings.Contains(l.Text, "murder-probe"), strings.Contains(l.Text, "murder-marker"):
		case m.step != "":
			// A status query for each message would make the copy slower than the load's deliveries.
			perMessage := strings.Contains(l.Text, " SYNCGET FETCH") || strings.Contains(l.Text, " SYNCAPPLY MESSAGE")
			if kind == fromCluster && l.Client && (isXfer || strings.Contains(l.Text, " SYNC") && !perMessage) && s.status(u.Name).Step == m.step {
				tr.fire()
			}
		case kind == m.link && (!m.late || tr.xfers.Load() > 0) && strings.Contains(l.Text, m.text) && int(matches.Add(1)) == max(m.nth, 1):
			tr.fire()
		}
		if fate := tr.fate.Load(); fate != nil {
			return (*fate)(kind, l)
		}
		return dialogue.Pass
	})
	return tr
}

func (tr *trigger) await(t *testing.T) {
	t.Helper()
	select {
	case <-tr.done:
	case <-time.After(movePatience):
		t.Fatal("the moment has not come")
	}
}

const movePatience = 3 * time.Minute

func until(t *testing.T, what string, done func() bool) {
	t.Helper()
	wait.Until(t, movePatience, what, done)
}

// plan returns a plan, or that of a user's latest move. It is empty if the frontend does not respond.
func (s *moveSite) plan(id string) move.PlanStatus {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	p, _ := move.GetPlan.At(id).With("limit", "1000").Do(ctx, s.frontend)
	return p
}

func (s *moveSite) status(name string) move.Status {
	if p := s.plan(name); len(p.Moves) > 0 {
		return p.Moves[0]
	}
	return move.Status{}
}

func (s *moveSite) awaitCleanup(t *testing.T, name string) {
	t.Helper()
	until(t, "the cleanup", func() bool { p := s.plan(name); return p.ID != 0 && p.Leftovers == 0 })
}

func planID(p move.PlanStatus) string { return fmt.Sprint(p.ID) }

// await returns a plan when it has finished in a state.
func (s *moveSite) await(t *testing.T, id string, states ...string) (p move.PlanStatus) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Logf("%+v", p)
		}
	}()
	until(t, "the end of the plan of "+id, func() bool { p = s.plan(id); return p.ID != 0 && p.Finished() })
	if !slices.Contains(states, p.State) {
		t.Fatalf("the plan is %s, want %v", p.State, states)
	}
	return p
}

// ctl runs murderctl move at a coordinator. It may be called from a relay.
func (s *moveSite) ctl(t *testing.T, args ...string) string {
	t.Helper()
	out, err := s.cluster.Murderctl(t.Context(), "c1", append([]string{"move", "--timeout", "50s"}, args...)...)
	if err != nil {
		t.Error(err)
	}
	return string(out)
}

// control applies an action to the plan of a user, and returns when the move's worker has it in its state.
func (s *moveSite) control(t *testing.T, action string, u mailuser.User) {
	p := s.plan(u.Name)
	s.ctl(t, action, planID(p))
	s.cluster.Murderctl(t.Context(), p.Moves[0].Worker, "move", "status", planID(p)) // reads after a barrier
}

// begin starts a move of users, and returns its plan.
func (s *moveSite) begin(t *testing.T, to int, args ...string) string {
	t.Helper()
	var p move.PlanStatus
	args = append([]string{"move", "user", "--to", s.servers[to], "--yes", "--detach", "--timeout", "50s"}, args...)
	if err := s.cluster.MurderctlJSON(t.Context(), "c1", &p, args...); err != nil {
		t.Fatal(err)
	}
	return planID(p)
}

// newUser creates the standard user on the first backend.
func (s *moveSite) newUser(t *testing.T, size mailuser.Size) mailuser.User {
	t.Helper()
	u := mailuser.User{Name: fmt.Sprintf("m%02d", s.users.Add(1)), Basic: s.basic}
	if err := u.Create(s.backends[0], size); err != nil {
		t.Fatal(err)
	}
	return u
}

// names returns the mailboxes of a backend whose name contains a text.
func (s *moveSite) names(t *testing.T, backend int, text string) []string {
	t.Helper()
	c := must[*imapline.Conn](t)(imapline.Login(s.backends[backend].IMAP, "cyrus", "labpass"))
	defer c.Close()
	return must[[]string](t)(c.List("*" + text + "*"))
}

// holder returns the backend that the map names for a user, and checks that all their records are active there.
func (s *moveSite) holder(t *testing.T, u mailuser.User) int {
	t.Helper()
	out := must[[]byte](t)(s.cluster.Murderctl(t.Context(), "f1", "mailbox", "list", "--consistent", "--timeout", "50s", "-o", "plain", "*"+u.Name+"*"))
	var server string
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(line, "\t")
		if len(fields) < 3 || fields[1] != "active" || server != "" && fields[2] != server {
			t.Fatalf("%s is not active on one backend:\n%s", u.Name, out)
		}
		server = fields[2]
	}
	if server == "" {
		t.Fatalf(safety.Violation+"the map has nothing of %s", u.Name)
	}
	return slices.Index(s.servers, server)
}

// loaded runs f under the standard load on each user, and then counts what was lost, bounced, reported gone or changed.
func (s *moveSite) loaded(t *testing.T, f func(loads []*mailuser.Load), users ...mailuser.User) {
	t.Helper()
	before, loads := make([]mailuser.Picture, len(users)), make([]*mailuser.Load, len(users))
	homes := make([]mailuser.Backend, len(users))
	for i, u := range users {
		homes[i] = s.backends[s.holder(t, u)]
		before[i] = must[mailuser.Picture](t)(u.Picture(homes[i]))
	}
	for i, u := range users {
		loads[i] = u.Start(t, mailuser.Traffic{Backend: homes[i].IMAP, IMAP: s.cluster.Addr("f1", "imap"), LMTP: s.cluster.Addr("f1", "lmtp")})
	}
	for _, l := range loads {
		l.Await(t)
	}
	f(loads)
	var stopping sync.WaitGroup
	for _, l := range loads {
		l.Await(t)
		stopping.Go(l.Stop)
	}
	stopping.Wait()
	for i, u := range users {
		loads[i].Check(t, before[i], s.backends[s.holder(t, u)])
	}
}

// other returns the one of the first two backends that does not hold a user.
func (s *moveSite) other(t *testing.T, u mailuser.User) int { return 1 - s.holder(t, u) }

func (s *moveSite) wantAt(t *testing.T, u mailuser.User, backend int) {
	t.Helper()
	if got := s.holder(t, u); got != backend {
		t.Errorf("%s is on backend %d, want %d", u.Name, got, backend)
	}
}

func (s *moveSite) wantNothingAt(t *testing.T, backend int, text string) {
	t.Helper()
	if left := s.names(t, backend, text); len(left) > 0 {
		t.Errorf("%s still has %q", s.servers[backend], left)
	}
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%q does not contain %q", got, want)
	}
}

// sample returns all cases in a long run, otherwise a few that MURDER_SEED chooses.
func sample[T any](t *testing.T, count int, cases []T) []T {
	if harness.IsLong() {
		return cases
	}
	seed.From(seed.Or(t, 1)).Shuffle(len(cases), func(i, j int) { cases[i], cases[j] = cases[j], cases[i] })
	return cases[:count]
}
