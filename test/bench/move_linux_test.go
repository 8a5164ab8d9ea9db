package bench

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/moves/move"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
	"murder/test/kit/mailuser"
)

// moveSite is a coordinator, a frontend and two backends. $TMPDIR decides where their mail is stored.
type moveSite struct {
	*testing.B
	cluster  *harness.Cluster
	from, to *cyrus.Node
	dialer   cyrusadmin.Dialer
	users    int
}

func startMoveSite(b *testing.B) *moveSite {
	cyrus.Require(b)
	s := &moveSite{B: b}
	net, err := loopback.Claim()
	s.check(err)
	b.Cleanup(func() { net.Release() })
	o := cyrus.Options{Net: net, Users: []string{}, Conf: map[string][]string{
		"": {"sync_authname: cyrus", "sync_password: labpass", "sync_port: 143", "force_sasl_client_mech: PLAIN"}}}
	args, err := cyrus.ClusterArgs(o)
	s.check(err)
	s.cluster = harness.Start(b, harness.Options{Net: net, Coordinators: 1, Args: args})
	o.Mupdate = s.cluster.Addr("c1", "mupdate")
	w := &world{}
	w.rig, err = cyrus.New(o)
	s.check(err)
	b.Cleanup(w.rig.Close)
	err = w.runInMemory()
	for _, unmount := range w.close {
		b.Cleanup(unmount)
	}
	s.check(err)
	s.from, s.to = w.rig.Node("be1"), w.rig.Node("be2")
	for _, n := range w.rig.Backends() {
		b.Cleanup(n.Kill)
	}
	s.check(w.rig.StartAll())
	s.dialer = adminDialer(w.rig)
	s.move(s.newUser(mailuser.Size{})) // the first move of a route also moves a probe user
	return s
}

func adminDialer(rig *cyrus.Rig) cyrusadmin.Dialer {
	return cyrusadmin.Dialer{Authname: "cyrus", Namespace: mbox.Namespace{Dot: true}, Settings: func(server mbox.Server) (backend.Settings, error) {
		name, _, _ := strings.Cut(string(server), ".")
		return backend.Settings{Host: rig.Node(name).Host, TLS: backend.NoTLS, Authname: "cyrus", Password: rig.Password()}, nil
	}}
}

func (s *moveSite) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *moveSite) newUser(size mailuser.Size) mailuser.User {
	s.users++
	u := mailuser.User{Name: fmt.Sprint("mover", s.users)}
	s.check(u.Create(mailuser.Backend{IMAP: s.from.Addr(cyrus.IMAPPort), Sieve: s.from.Addr(cyrus.SievePort)}, size))
	return u
}

// run moves users one after the other, and returns the finished plan.
func (s *moveSite) run(users ...string) (plan move.PlanStatus) {
	s.check(s.cluster.MurderctlJSON(s.Context(), "c1", &plan, slices.Concat([]string{"move", "user"}, users,
		[]string{"--to", s.to.Server, "--rate", "100GB/s", "--parallel", "1", "--by-day", "--yes", "--detach"})...))
	for plan.State != move.PlanDone { // murderctl's own wait would meet the harness's time limit
		time.Sleep(time.Second)
		s.check(s.cluster.MurderctlJSON(s.Context(), "c1", &plan, "move", "status", fmt.Sprint(plan.ID)))
	}
	return plan
}

// move returns the seconds from the plan to the end of its move, and those for which the user was locked out.
func (s *moveSite) move(u mailuser.User) (total, held float64) {
	plan := s.run(u.Name)
	return plan.Moves[0].Since.Sub(plan.Created).Seconds(), plan.Moves[0].HoldSeconds
}

// timed returns the seconds that run takes with a new connection to each backend.
func (s *moveSite) timed(run func(*cyrussync.Pair) error) float64 {
	p, err := cyrussync.Open(s.Context(), s.dialer, mbox.Server(s.from.Server), mbox.Server(s.to.Server))
	s.check(err)
	defer p.Close()
	began := time.Now()
	s.check(run(p))
	return time.Since(began).Seconds()
}

// For how long does a move lock a user out, and how long does it take, compared with a plain XFER? And how fast is its copy,
// compared with sync_client? Each figure is the median of five rounds, with a new user of 3,000 messages each time.
func BenchmarkMove(b *testing.B) {
	s := startMoveSite(b)
	ctx, seconds := b.Context(), map[string][]float64{}
	record := func(name string, value float64) { seconds[name] = append(seconds[name], value) }
	xfer := func(root mbox.Name) float64 {
		return s.timed(func(p *cyrussync.Pair) error { return p.Source.Xfer(ctx, root, mbox.At(mbox.Server(s.to.Server), "")) })
	}
	for b.Loop() {
		for range 5 {
			record("xfer", xfer(mbox.Name(s.newUser(mailuser.Standard).Root())))
			total, held := s.move(s.newUser(mailuser.Standard))
			record("move", total)
			record("lockout", held)

			u := s.newUser(mailuser.Standard)
			root := mbox.Name(u.Root())
			record("copy", s.timed(func(p *cyrussync.Pair) error { _, err := p.Copy(ctx, root, nil); return err }))
			record("empty-xfer", xfer(root))
			u = s.newUser(mailuser.Standard)
			record("sync_client", s.timed(func(*cyrussync.Pair) error {
				_, err := s.from.Exec("sync_client", "-L", "-O", "-o", "-S", s.to.Server, "-u", u.Name)
				return err
			}))
		}
	}
	median := func(name string) float64 { return slices.Sorted(slices.Values(seconds[name]))[len(seconds[name])/2] }
	b.ReportMetric(0, "ns/op")
	for name := range seconds {
		b.ReportMetric(median(name), name+"-s")
	}
	for _, ratio := range [][2]string{{"lockout", "xfer"}, {"empty-xfer", "xfer"}, {"move", "xfer"}, {"copy", "sync_client"}} {
		b.ReportMetric(median(ratio[0])/median(ratio[1]), ratio[0]+"/"+ratio[1])
	}
}

// How does the time per move of a drain grow with the backend? Both backends have 10,000 and then 100,000 other mailboxes, and 20
// small users move. XFER lists both backends for each folder (Cyrus: sync_support.c, sync_do_annotation), so the lock-out is
// compared with a bare XFER of a user who has been copied, and the ratio of the sizes is that of the remaining time.
func BenchmarkMoveGrowth(b *testing.B) {
	const users = 20 // as many as the status of a plan lists
	s := startMoveSite(b)
	var own, typical [2]float64
	for i, size := range [][2]int{{0, 10_000}, {10_000, 100_000}} {
		s.check(errors.Join(addListed(s.from, size[0], size[1]), addListed(s.to, size[0], size[1])))
		names := make([]string, users)
		for n := range names {
			names[n] = s.newUser(mailuser.Small).Name
		}
		plan := s.run(names...)
		last := slices.MaxFunc(plan.Moves, func(a, b move.Status) int { return a.Since.Compare(b.Since) })
		each := last.Since.Sub(plan.Created).Seconds() / users
		var held float64
		for _, m := range plan.Moves {
			held += m.HoldSeconds / users
		}
		root := mbox.Name(s.newUser(mailuser.Small).Root())
		s.timed(func(p *cyrussync.Pair) error { _, err := p.Copy(b.Context(), root, nil); return err })
		xfer := s.timed(func(p *cyrussync.Pair) error { return p.Xfer(b.Context(), root, mbox.Server(s.to.Server)) })
		own[i], typical[i] = each-held, medianRest(plan.Moves)
		b.ReportMetric(typical[i], fmt.Sprint("median-rest-s-", size[1]))
		b.ReportMetric(own[i], fmt.Sprint("rest-s-", size[1]))
		b.ReportMetric(held, fmt.Sprint("lockout-s-", size[1]))
		b.ReportMetric(xfer, fmt.Sprint("xfer-s-", size[1]))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(own[1]/own[0], "large/small")
	b.ReportMetric(typical[1]/typical[0], "median-large/small")
}

// medianRest is the median time between the ends of two moves, without the lock-out. It leaves out what a plan pays only once in
// minutes, which a short plan spreads over few moves.
func medianRest(moves []move.Status) float64 {
	slices.SortFunc(moves, func(a, b move.Status) int { return a.Since.Compare(b.Since) })
	var rests []float64
	for i, m := range moves[1:] {
		rests = append(rests, m.Since.Sub(moves[i].Since).Seconds()-m.HoldSeconds)
	}
	slices.Sort(rests)
	return rests[len(rests)/2]
}

// Does a worker's memory grow with the size of a message or a folder? The figure is the coordinator's peak resident memory
// during one move.
func BenchmarkMoveMemory(b *testing.B) {
	s := startMoveSite(b)
	pid := s.cluster.PID("c1")
	for _, folder := range []struct{ messages, bytes int }{{5000, 300}, {50_000, 300}, {4, 1 << 20}, {4, 100 << 20}} {
		b.Run(fmt.Sprintf("messages=%d/bytes=%d", folder.messages, folder.bytes), func(b *testing.B) {
			s.B = b
			for b.Loop() {
				u := s.newUser(mailuser.Size{})
				c, err := u.Login(s.from.Addr(cyrus.IMAPPort))
				s.check(err)
				s.check(mailuser.Fill(c, "INBOX", u.Name, folder.messages, folder.bytes))
				c.Close()
				s.check(os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0)) // resets the peak: proc(5)
				s.move(u)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(peakOf(pid))/1e6, "peak-MB")
		})
	}
}
