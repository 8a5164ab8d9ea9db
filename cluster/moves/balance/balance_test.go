package balance

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"murder/internal/mbox"
	"murder/internal/placement"
	"murder/test/kit/seed"
)

// records is a map for tests.
type records []mbox.Entry

func (r records) Index() uint64                    { return 1 }
func (r records) Len() int                         { return len(r) }
func (r records) Get(mbox.Name) (mbox.Entry, bool) { panic("not used") }
func (r records) Ascend(_ mbox.Name, yield func(mbox.Entry) bool) {
	slices.Values(r)(yield)
}

func (r *records) add(name string, server mbox.Server, guests ...string) {
	acl := ""
	for _, guest := range guests {
		acl += guest + "\tlrs\t"
	}
	*r = append(*r, mbox.Entry{Name: mbox.Name(name), Location: mbox.At(server, "default"), ACL: mbox.ACL(acl), State: mbox.Active})
}

func TestScan(t *testing.T) {
	var r records
	r.add("DELETED.user.ann.old.5F000000", "a", "zoe")
	r.add("DELETED.user.gone.5F000000", "a")
	r.add("news", "a", "ann")
	r.add("news.local", "b")
	r.add("user.ann", "a", "ann", "anyone", "group:zoe", "-zoe", "nobody")
	r.add("user.ann.#calendars.work", "a", "b.ob")
	r.add("user.b^ob", "b", "eve@example.org")
	r.add("user.b^ob.lost", "a")
	r.add("example.org!user.eve", "a")
	r.add("user.zoe", "a")
	var crowd []string
	for i := range maxSharers + 1 {
		crowd = append(crowd, fmt.Sprint("crowd", i))
		r.add("user."+crowd[i], "a", "zoe") // zoe is the help desk
	}
	r.add("user.boss", "a", crowd...)
	for i := range MaxFamily + 10 {
		r.add(fmt.Sprint("user.chain", i), "a", fmt.Sprint("chain", i+1))
	}
	ns := mbox.Namespace{Virtual: true}
	for name, want := range map[mbox.Name][]mbox.Name{
		"user.ann": {"user.ann", "user.b^ob", "example.org!user.eve"}, "user.zoe": {"user.zoe"}, "user.boss": {"user.boss"},
		"news.local": {"news", "news.local"}, "user.nobody": nil,
	} {
		if got := Family(r, ns, name); !slices.Equal(got, want) {
			t.Errorf("the family of %s is %q, want %q", name, got, want)
		}
	}
	items, strays := Scan(r, ns)
	if len(strays) != 2 || strays[0].Name != "DELETED.user.gone.5F000000" || strays[1].Name != "user.b^ob.lost" {
		t.Errorf("strays: %v", strays)
	}
	if want := []mbox.Name{"user.ann", "DELETED.user.ann.old.5F000000", "user.ann.#calendars.work"}; !slices.Equal(items[2].Mailboxes, want) {
		t.Errorf("ann has %q, want %q", items[2].Mailboxes, want)
	}
	parts := map[int]int{}
	for _, it := range items {
		if it.Split {
			parts[it.Family]++
		}
	}
	if sizes := slices.Sorted(maps.Values(parts)); !slices.Equal(sizes, []int{10, MaxFamily}) {
		t.Errorf("the chain was split into %v", sizes)
	}
}

// randomSite has users of very different sizes. With obstacles it also has everything that keeps a user from moving.
func randomSite(rng *rand.Rand, users, backends int, obstacles bool) Site {
	site := Site{ByCount: rng.IntN(3) == 0}
	for i := range backends {
		b := Backend{Server: mbox.Server(fmt.Sprint("be", i)), Capacity: float64(1 + rng.IntN(3)), Free: math.Inf(1), Target: true}
		if obstacles {
			b.Free, b.Target, b.Release = rng.Float64()*float64(users)*1e6, rng.IntN(5) > 0, rng.IntN(3)
		}
		site.Backends = append(site.Backends, b)
	}
	if obstacles {
		site.Placement.Rules = []placement.Rule{{Match: regexp.MustCompile("7$"), Servers: []mbox.Server{"be0", "be1"}}}
	}
	var it Item
	for i := range users {
		if i == 0 || rng.IntN(4) > 0 {
			it.Family, it.Server = i, site.Backends[rng.IntN(1+rng.IntN(backends))].Server
		} else if rng.IntN(5) == 0 {
			it.Server = site.Backends[rng.IntN(backends)].Server
		}
		it.Name, it.Size, it.Recent, it.Busy = mbox.Name(fmt.Sprint("user.u", i)), uint64(rng.ExpFloat64()*1e6), false, ""
		if obstacles {
			it.Size, it.Recent = it.Size*uint64(rng.IntN(3)), rng.IntN(20) == 0
			if rng.IntN(30) == 0 {
				it.Busy = "busy"
			}
		}
		site.Items = append(site.Items, it)
	}
	return site
}

// apply checks what holds for every plan, and returns the site after it.
func apply(t *testing.T, site Site, plan Plan) Site {
	t.Helper()
	backends := map[mbox.Server]*Backend{}
	site.Backends, site.Items = slices.Clone(site.Backends), slices.Clone(site.Items)
	for i, b := range site.Backends {
		backends[b.Server] = &site.Backends[i]
	}
	targets := map[mbox.Name]mbox.Server{}
	for _, m := range plan.Moves {
		from, to := backends[m.Server], backends[m.To]
		to.Free -= float64(m.Size) * headroom
		ruled := len(site.Placement.Rules) > 0 && site.Placement.Rules[0].Match.MatchString(string(m.Name))
		if targets[m.Name] != "" || from == to || m.Busy != "" || !to.Target || to.Free < -1 || to.Release != 0 && to.Release < from.Release ||
			ruled && !slices.Contains(site.Placement.Rules[0].Servers, m.To) {
			t.Fatalf("%+v must not move from %+v to %+v", *m.Item, *from, *to)
		}
		targets[m.Name] = m.To
	}
	type part struct {
		family int
		server mbox.Server
	}
	went, split := map[part]mbox.Server{}, map[part]bool{}
	for i, it := range site.Items {
		if to := targets[it.Name]; to != "" {
			site.Items[i].Server, site.Items[i].Recent = to, true
		}
		if key, now := (part{it.Family, it.Server}), site.Items[i].Server; it.Busy == "" {
			if went[key] != "" && went[key] != now {
				split[key] = true
			}
			went[key] = now
		}
	}
	if len(split) > plan.Split {
		t.Fatalf("%d families were split, and the plan admits %d", len(split), plan.Split)
	}
	return site
}

// imbalance returns the largest deviation from the mean use, and the least load that has to move to get within aim.
func imbalance(site Site) (worst, least float64) {
	p := newPlanner(site)
	var load, capacity, excess, deficit float64
	for _, s := range p.servers {
		load, capacity = load+s.load, capacity+s.Capacity
	}
	for _, s := range p.servers {
		share := load / capacity * s.Capacity
		worst = max(worst, math.Abs(s.load/share-1))
		excess, deficit = excess+max(0, s.load-share*(1+aim)), deficit+max(0, share*(1-aim)-s.load)
	}
	return worst, max(excess, deficit)
}

func TestDrainProperties(t *testing.T) {
	rng := seed.Rand(t)
	for i := range 300 {
		obstacles := i%2 == 0
		site := randomSite(rng, rng.IntN(200), 2+rng.IntN(5), obstacles)
		plan := Drain(site, "be0")
		if !reflect.DeepEqual(plan, Drain(site, "be0")) {
			t.Fatal("the same site gave two plans")
		}
		left := 0
		for j, it := range apply(t, site, plan).Items {
			if it.Server == "be0" {
				left++
			} else if was := site.Items[j].Server; was != "be0" && was != it.Server {
				t.Fatalf("%s was moved off %s", it.Name, was)
			}
		}
		if left != len(plan.Skipped) || !obstacles && left+plan.Split > 0 {
			t.Fatalf("%d users are left, %d are listed, and %d families are split", left, len(plan.Skipped), plan.Split)
		}
	}
}

func TestDrainJoinsRelatives(t *testing.T) {
	site := Site{Items: []Item{{Name: "user.a", Server: "old", Size: 5}, {Name: "user.b", Server: "full", Size: 900},
		{Name: "user.c", Server: "old", Size: 4, Family: 2}}}
	for _, name := range []mbox.Server{"old", "full", "empty"} {
		site.Backends = append(site.Backends, Backend{Server: name, Capacity: 1, Free: 100, Target: true})
	}
	if moves := Drain(site, "old").Moves; len(moves) != 2 || moves[0].To != "full" || moves[1].To != "empty" {
		t.Errorf("moves: %v", moves)
	}
}

// A backend that was closed because it is full is relieved. One that has been emptied does not lower the mean.
func TestRebalanceWithDrainedBackends(t *testing.T) {
	site := Site{Backends: []Backend{{Server: "full", Capacity: 1, Drained: true}, {Server: "empty", Capacity: 1, Drained: true},
		{Server: "open", Capacity: 1, Free: 100, Target: true}}}
	for i, server := range []mbox.Server{"full", "full", "full", "open"} {
		site.Items = append(site.Items, Item{Name: mbox.Name(fmt.Sprint("user.u", i)), Server: server, Size: 10, Family: i})
	}
	if plan := Rebalance(site); len(plan.Moves) != 1 || plan.Moves[0].To != "open" || !plan.Balanced {
		t.Errorf("plan: %+v", plan)
	}
}

func TestRebalanceProperties(t *testing.T) {
	rng := seed.Rand(t)
	for i := range 200 {
		obstacles, users := i%4 > 0, 3000
		if obstacles {
			users = 1 + rng.IntN(200)
		}
		site := randomSite(rng, users, 2+rng.IntN(5), obstacles)
		plan := Rebalance(site)
		after := apply(t, site, plan)
		if plan.Split > 0 || slices.ContainsFunc(plan.Moves, func(m Move) bool { return m.Recent }) {
			t.Fatal("a family was split, or a user was moved twice in a week")
		}
		if again := Rebalance(after); len(again.Moves) > 0 {
			t.Fatalf("the second plan has %d moves", len(again.Moves))
		}
		_, least := imbalance(site)
		worst, _ := imbalance(after)
		if plan.Balanced && worst > Tolerance+1e-9 || !plan.Balanced && (!obstacles || worst < Tolerance-1e-9) {
			t.Fatalf("balanced is %t, and a backend is %.1f%% from the mean", plan.Balanced, 100*worst)
		}
		moved, p := 0.0, planner{Site: site}
		for _, m := range plan.Moves {
			moved += p.loadOf(m.Item)
		}
		if !obstacles && moved > least+10*p.loadOf(&Item{Name: "user.average", Size: 1e6}) {
			t.Fatalf("the plan moves %.0f where %.0f would do", moved, least)
		}
	}
}

// BenchmarkPlan times a plan for 100,000 users with 10 folders each on 20 backends, from the map to the list of moves.
func BenchmarkPlan(b *testing.B) {
	site := randomSite(seed.From(1), 100_000, 20, false)
	site.ByCount = false
	var r records
	for _, it := range site.Items {
		owner := string(it.Name[len("user."):])
		r.add(string(it.Name), it.Server, owner, fmt.Sprint("u", it.Family))
		for i := range 9 {
			r.add(fmt.Sprint(it.Name, ".folder", i), it.Server, owner)
		}
	}
	for name, plan := range map[string]func(Site) Plan{"drain": func(s Site) Plan { return Drain(s, "be0") }, "rebalance": Rebalance} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				scanned := site
				scanned.Items, _ = Scan(r, mbox.Namespace{})
				for i := range scanned.Items {
					scanned.Items[i].Size = site.Items[i].Size
				}
				b.ReportMetric(float64(len(plan(scanned).Moves)), "moves")
			}
		})
	}
}
