package balance

import (
	"cmp"
	"slices"
	"sort"
)

// Rebalance brings the use of all backends within Tolerance of the mean, as far as whole families allow, and moves little
// more than that takes. With a single target it fills that backend.
func Rebalance(site Site) Plan {
	p := newPlanner(site)
	open := meanUse(slices.DeleteFunc(slices.Clone(p.servers), func(s *server) bool { return s.Drained }))
	site.Backends = slices.DeleteFunc(slices.Clone(site.Backends), func(b Backend) bool { return b.Drained && p.byName[b.Server].use() <= open })
	p = newPlanner(site)
	mean := meanUse(p.servers)
	balanced := func() bool {
		return !slices.ContainsFunc(p.servers, func(s *server) bool { return band{mean, Tolerance}.distance(s, s.load) > 0 })
	}
	if !balanced() {
		p.collectUnits()
		for p.level(band{mean, aim}) {
		}
	}
	p.Balanced = balanced()
	return p.Plan
}

func meanUse(servers []*server) float64 {
	var load, capacity float64
	for _, s := range servers {
		load, capacity = load+s.load, capacity+s.Capacity
	}
	return load / capacity
}

// band is a range of use around the mean.
type band struct{ mean, width float64 }

func (b band) low(s *server) float64  { return b.mean * (1 - b.width) * s.Capacity }
func (b band) high(s *server) float64 { return b.mean * (1 + b.width) * s.Capacity }

// distance is how much load a server would have to gain or lose to be in the band.
func (b band) distance(s *server, load float64) float64 { return max(0, b.low(s)-load, load-b.high(s)) }

func (p *planner) collectUnits() {
	for _, items := range p.group(func(it *Item) bool { return p.byName[it.Server] != nil }) {
		if slices.ContainsFunc(items, func(it *Item) bool { return it.Recent || it.Busy != "" }) {
			continue
		}
		s, u := p.byName[items[0].Server], p.newUnit(items)
		if u.load == 0 {
			continue
		}
		i := slices.IndexFunc(s.units, func(list []*unit) bool { return list[0].allowed == u.allowed })
		if i < 0 {
			i, s.units = len(s.units), append(s.units, nil)
		}
		s.units[i] = append(s.units[i], u)
	}
	for _, s := range p.servers {
		for _, list := range s.units {
			slices.SortStableFunc(list, (*unit).compare)
		}
	}
}

// level moves units from the most used servers to the least used, and reports whether it has moved any. A pair of servers
// without a useful move is not examined again until the next call.
func (p *planner) level(b band) (moved bool) {
	order := slices.Clone(p.servers)
	exhausted := make([]bool, len(order)*len(order))
next:
	for {
		slices.SortStableFunc(order, func(x, y *server) int { return cmp.Compare(y.use(), x.use()) })
		for i, from := range order {
			for _, to := range slices.Backward(order[i+1:]) {
				pair := &exhausted[from.index*len(order)+to.index]
				if *pair || !to.accepts(from) {
					continue
				}
				if u := b.take(from, to); u != nil {
					p.move(u, from, to)
					moved = true
					continue next
				}
				*pair = true
			}
		}
		return moved
	}
}

// take removes and returns the unit that is best moved between two servers, or nil if none brings them closer to the band.
// That is the largest one that is not more than needed, or else the smallest.
func (b band) take(from, to *server) *unit {
	excess, deficit := from.load-b.high(from), b.low(to)-to.load
	need := min(max(excess, deficit), from.load-b.low(from), b.high(to)-to.load)
	if excess > 0 && deficit > 0 {
		need = min(excess, deficit)
	}
	if need <= 0 {
		return nil
	}
	before := b.distance(from, from.load) + b.distance(to, to.load)
	helps := func(u *unit) bool { // by more than rounding errors
		return b.distance(from, from.load-u.load)+b.distance(to, to.load+u.load) < before-u.load/1000
	}
	var best *unit
	var list, index int
	consider := func(l, i int) {
		u := from.units[l][i]
		if best == nil || u.load <= need && (best.load > need || u.compare(best) > 0) || u.load > need && u.load < best.load {
			best, list, index = u, l, i
		}
	}
	for l, units := range from.units {
		if len(units) == 0 || !to.allows(units[0]) {
			continue
		}
		above := sort.Search(len(units), func(i int) bool { return units[i].load > need })
		i := above - 1
		for i >= 0 && !to.fits(units[i]) {
			i--
		}
		if i >= 0 {
			consider(l, i)
			continue
		}
		for i = above; i < len(units) && helps(units[i]); i++ {
			if to.fits(units[i]) {
				consider(l, i)
				break
			}
		}
	}
	if best != nil {
		from.units[list] = slices.Delete(from.units[list], index, index+1)
	}
	return best
}
