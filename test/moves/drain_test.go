package moves

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"murder/cluster/moves/drain"
	"murder/cluster/moves/move"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// testPlans runs the tests that real and demo backends share, each on a site of its own.
func testPlans(t *testing.T, start drainSiteFunc) {
	for name, test := range map[string]func(*testing.T, drainSiteFunc){"Balance": testBalance, "Drain": testDrain, "Limits": testLimits} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, start)
		})
	}
}

// carryOut starts a plan that was shown, with one of its users under load. That changes the sizes, but must not change the
// plan. Afterwards exactly the plan's users have moved, with their families and all their files.
func (s *drainSite) carryOut(p drain.Preview, loaded mbox.Name, args ...string) {
	s.t.Helper()
	want, files := s.locations(), s.files()
	_, check := s.busy(loaded)
	s.finish(s.start(args...).ID)
	check()

	targets := map[mbox.Name]mbox.Server{}
	for _, m := range p.Moves {
		targets[m.Name] = m.To
	}
	now := s.locations()
	for name, was := range want {
		if to, moved := targets[fsm.MoveRoot(name)]; moved && now[name] != to || !moved && now[name] != was {
			s.t.Errorf("%s%s was on %s and is on %q; the plan says %q", safety.If(now[name] == ""), name, was, now[name], to)
		}
	}
	for name, at := range now {
		// A move has Cyrus create the folder for a user's scripts.
		if root := fsm.MoveRoot(name); want[name] == "" && (name != root+".#sieve" || at != now[root]) {
			s.t.Errorf("%s has appeared on %s", name, at)
		}
	}
	for _, family := range s.families {
		if slices.ContainsFunc(family, func(n mbox.Name) bool { return now[n] != now[family[0]] }) {
			s.t.Errorf("the family of %s was split", family[0])
		}
	}
	if s.spools == nil {
		return
	}
	after := s.files()
	for inbox := range s.users {
		if had := files[inbox][want[inbox]]; had == 0 || !maps.Equal(after[inbox], map[mbox.Server]int{now[inbox]: had}) {
			s.t.Errorf("%s%s is on %s; its files were %v and are %v", safety.If(after[inbox][now[inbox]] < had), inbox, now[inbox], files[inbox], after[inbox])
		}
	}
}

func (s *drainSite) wantEven(what string, loads map[mbox.Server]float64) {
	s.t.Helper()
	mean := 0.0
	for _, server := range s.servers {
		mean += loads[server] / float64(len(s.servers))
	}
	s.t.Logf("%s: %v", what, loads)
	for _, server := range s.servers {
		if !(math.Abs(loads[server]/mean-1) <= 0.05) {
			s.t.Errorf("%s: %s has %.0f, and the mean is %.0f", what, server, loads[server], mean)
		}
	}
}

// An empty backend is filled. Then one backend gets many new users, and all are rebalanced.
func testBalance(t *testing.T, start drainSiteFunc) {
	scale := harness.Repeat(1, 20)
	s := start(t, drainUsers(9*scale+3))
	for i := range scale {
		for _, at := range s.servers[:2] {
			s.addFamily(at, 2, 5+i%4)
			s.addUser(at, 5+i%7)
		}
	}
	sizes := map[mbox.Name]float64{}
	for inbox, at := range s.locations() {
		if u, ok := s.users[inbox]; ok {
			sizes[inbox] = s.size(u, at)
		}
	}
	fill := []string{"backend", "fill", strings.ToUpper(string(s.servers[2]))}
	p := s.preview(fill...)
	for _, m := range p.Moves {
		if m.To != s.servers[2] || math.Abs(float64(m.Size)-sizes[m.Name]) > 1024 { // quotas count KiB
			t.Errorf("%+v: the user has %.0f bytes", m, sizes[m.Name])
		}
	}
	s.carryOut(p, p.Moves[0].Name, fill...)
	loads := map[mbox.Server]float64{}
	for inbox, at := range s.locations() {
		loads[at] += sizes[inbox]
	}
	s.wantEven("bytes after the fill", loads)

	for range 3 * scale {
		s.addUser(s.servers[0], 1)
	}
	rebalance := []string{"backend", "rebalance", "--by", "count"}
	p = s.preview(rebalance...)
	s.carryOut(p, p.Moves[0].Name, rebalance...)
	clear(loads)
	for inbox, at := range s.locations() {
		if inbox.IsInbox() {
			loads[at]++
		}
	}
	s.wantEven("users after the rebalancing", loads)
	s.setClock(8 * 24 * time.Hour) // so that those who have just moved may move again
	if err := s.ctl(&p, rebalance...); err != nil || len(p.Moves) > 0 || !p.Balanced {
		t.Errorf("the second plan: %+v, %v", p, err)
	}
	s.moveFamily()
}

// moveFamily moves a user together with one who shares folders with them, and one who does so only with that second user.
func (s *drainSite) moveFamily() {
	s.addFamily(s.servers[0], 3, 1)
	family := s.families[len(s.families)-1]
	args := []string{"move", "user", s.users[family[0]].Name, "--to", string(s.servers[1])}
	note := s.users[family[1]].Name + ", " + s.users[family[2]].Name + ", who will not be on"
	if p := s.preview(args...); len(p.Moves) != 1 || !strings.Contains(strings.Join(p.Notes, "\n"), note) {
		s.t.Errorf("without --family: %+v", p)
	}
	args = append(args, "--family")
	p := s.preview(args...)
	if !slices.EqualFunc(p.Moves, family, func(m move.Request, inbox mbox.Name) bool { return m.Name == inbox && m.To == s.servers[1] }) {
		s.t.Fatalf("with --family: %+v", p)
	}
	s.carryOut(p, family[2], args...)
}

// sizeFromEnv returns the size of a long form, which a variable can change.
func sizeFromEnv(t *testing.T, name string, full int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(full)))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// A backend is emptied. A plan that no longer fits the map or the flags is not applied.
func testDrain(t *testing.T, start drainSiteFunc) {
	families, members := harness.Repeat(2, 50), harness.Repeat(2, sizeFromEnv(t, "MURDER_FAMILY_SIZE", 20))
	s := start(t, drainUsers(families*members+3))
	source := s.servers[0]
	for i := range families {
		s.addFamily(source, members, 1+i%3)
	}
	s.addUser(s.servers[1], 2)
	s.as("cyrus", source, "CREATE news", "CREATE news.local")
	args := []string{"backend", "drain", string(source)}
	refused := func(why string, flags ...string) {
		t.Helper()
		var result struct{ Changed bool }
		if err := s.ctl(&result, slices.Concat(args, flags, []string{"--yes", "--detach"})...); err == nil || !result.Changed {
			t.Fatalf("a plan was applied although %s: %v", why, err)
		}
	}
	s.preview(append(args, "--window", "22:00-06:00")...)
	refused("its window was left out")

	standard := mailuser.User{Name: fmt.Sprintf("u%04d", len(s.users)), Basic: s.spools == nil}
	size := mailuser.Small
	if harness.IsLong() {
		size = mailuser.Standard
	}
	s.must(standard.Create(s.backends[source], size))
	s.users[mbox.Name(standard.Root())] = standard
	refused("a user was added")

	p := s.preview(args...)
	if p.Users != families*members+1 || p.Shared != 2 || p.Families != families || p.Split != 0 || len(p.Skipped) > 0 {
		t.Errorf("the plan has %d users, %d shared mailboxes, %d families, %d split, and skips %v", p.Users, p.Shared, p.Families, p.Split, p.Skipped)
	}
	s.carryOut(p, mbox.Name(standard.Root()), args...)
	records := map[mbox.Server]int{}
	now := s.locations()
	for _, at := range now {
		records[at]++
	}
	t.Logf("records: %v", records)
	if records[source] > 0 || len(records) != 2 || now["news"] != now["news.local"] {
		t.Errorf("records by backend: %v; the shared tree is on %s and %s", records, now["news"], now["news.local"])
	}
	if err := s.ctl(&p, append(args, "--yes")...); err != nil || len(p.Moves) > 0 {
		t.Errorf("the second plan: %+v, %v", p, err)
	}
	if _, err := s.Murderctl(t.Context(), "c1", "backend", "fill", string(source)); err == nil || !strings.Contains(err.Error(), "it is drained") {
		t.Errorf("filling the drained backend: %v", err)
	}
}

const copiedBytes = "murder_move_copied_bytes_total"

// The time window closes in the middle of a copy, which keeps to its rate.
func testLimits(t *testing.T, start drainSiteFunc) {
	const folders, folderSize, rate = 24, 100_000, 250_000
	s := start(t, drainUsers(1))
	source, u := s.servers[0], s.addUser(s.servers[0], 1)
	for i := range folders {
		folder := u.Folder(fmt.Sprint("f", i))
		s.as(u.Name, source, "CREATE "+folder)
		s.fill(u.Name, source, folder, 10, folderSize/10)
	}
	load, check := s.busy(mbox.Name(u.Root()))
	began := time.Now()
	id := s.start("backend", "drain", string(source), "--rate", fmt.Sprint(rate),
		"--window", began.Add(-time.Hour).Format("15:04-")+began.Add(time.Hour).Format("15:04")).ID
	s.await(id, func(move.PlanStatus) bool { return s.metric(copiedBytes) > 3*folderSize })
	s.setClock(3 * time.Hour)
	s.await(id, func(p move.PlanStatus) bool { return p.State == move.PlanSleeping && p.Running == 0 || p.Finished() })
	firstNight := s.metric(copiedBytes)
	load.Await(t)
	load.Await(t)
	p := s.await(id, func(move.PlanStatus) bool { return true })
	if holds := s.metric("murder_move_hold_seconds_count"); p.State != move.PlanSleeping || p.Waiting != 1 || holds > 0 || s.metric(copiedBytes) != firstNight {
		t.Fatalf("outside the window: %.0f holds, %.0f bytes copied after %.0f, %+v", holds, s.metric(copiedBytes), firstNight, p)
	}

	s.setClock(24 * time.Hour)
	s.await(id, func(p move.PlanStatus) bool { return p.Done == 1 })
	copied, took := s.metric(copiedBytes), time.Since(began)
	check()
	size := s.size(u, s.locations()[mbox.Name(u.Root())])
	t.Logf("%.0f bytes were copied in the first window and %.0f in all; the user has %.0f", firstNight, copied, size)
	if copied > size+folderSize { // the folder that was interrupted may be sent again
		t.Error("folders were sent twice")
	}
	if copied < folders*folderSize*0.9 || copied > 1.1*rate*took.Seconds() {
		t.Errorf("%.0f bytes were copied in %v at a limit of %d a second", copied, took, rate)
	}
}
