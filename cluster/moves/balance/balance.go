// Package balance decides whom to move where, in order to empty a backend or to even out several. It does no I/O, and the
// same input gives the same plan.
//
// A backend's use is the size of its mail divided by its capacity, not what its disk reports: some Cyrus releases keep the
// files of a user who has moved, and several backends may share a file system.
package balance

import (
	"cmp"
	"maps"
	"slices"

	"murder/internal/mbox"
	"murder/internal/placement"
)

const (
	// Tolerance is how far a backend's use may be from the mean, as a fraction of the mean.
	Tolerance = 0.05
	// aim is closer than Tolerance, so that the next delivery does not call for another plan.
	aim = 0.04
	// headroom is the free space that a target needs for each byte of mail.
	headroom = 1.2
)

// Backend is a server that a plan may take users from, or give them to.
type Backend struct {
	Server   mbox.Server
	Capacity float64 // its share of the load, in one unit for all; positive
	Free     float64 // bytes
	Target   bool    // it may receive users
	Drained  bool    // it is no target, and Rebalance ignores it unless it is fuller than the others
	Release  int     // ordered like Cyrus's versions; 0 if unknown. Nobody is moved to an older release.
}

// Site is the input of a plan. Items on other servers than Backends are never moved.
type Site struct {
	Items     []Item
	Backends  []Backend
	Placement placement.Config // only Rules and Servers apply
	ByCount   bool             // the load is the number of users, not their size
}

// Plan is a list of moves. The members of a family are adjacent.
type Plan struct {
	Moves   []Move
	Skipped []Skipped // what a drain leaves behind
	// Families counts the groups of two or more users who move together, and Split those that had to be divided.
	Families, Split int
	// Balanced reports whether all backends end within Tolerance. A drain does not set it.
	Balanced bool
}

// Move takes an item from its Server to another.
type Move struct {
	*Item
	To mbox.Server
}

// Skipped is an item that stays.
type Skipped struct {
	*Item
	Reason string
}

// server is a backend while the plan is made.
type server struct {
	Backend
	index    int
	load     float64
	received int // items
	// units are the candidates for a move, by ascending load. There is one list for each set of allowed targets.
	units [][]*unit
}

func (s *server) use() float64 { return s.load / s.Capacity }

// unit is the part of a family that is on one backend.
type unit struct {
	items      []*Item
	load, size float64
	allowed    string // '1' at the index of each server that the placement rules allow
}

type planner struct {
	Site
	Plan
	servers []*server
	byName  map[mbox.Server]*server
	names   []mbox.Server
}

func newPlanner(site Site) *planner {
	p := &planner{Site: site, byName: map[mbox.Server]*server{}}
	p.Placement = placement.Config{Rules: site.Placement.Rules, Servers: site.Placement.Servers}
	for i, b := range site.Backends {
		s := &server{Backend: b, index: i}
		p.servers, p.byName[b.Server], p.names = append(p.servers, s), s, append(p.names, b.Server)
	}
	for i := range p.Items {
		if s := p.byName[p.Items[i].Server]; s != nil {
			s.load += p.loadOf(&p.Items[i])
		}
	}
	return p
}

func (p *planner) loadOf(it *Item) float64 {
	switch {
	case !p.ByCount:
		return float64(it.Size)
	case it.Name.IsInbox():
		return 1
	}
	return 0
}

// group returns the items that keep accepts, by backend and family, in the order of their first members.
func (p *planner) group(keep func(*Item) bool) (groups [][]*Item) {
	type key struct {
		server mbox.Server
		family int
	}
	index := map[key]int{}
	for i := range p.Items {
		it := &p.Items[i]
		if !keep(it) {
			continue
		}
		k := key{it.Server, it.Family}
		if _, ok := index[k]; !ok {
			index[k], groups = len(groups), append(groups, nil)
		}
		groups[index[k]] = append(groups[index[k]], it)
	}
	return groups
}

func (p *planner) newUnit(items []*Item) *unit {
	u := &unit{items: items}
	votes := make([]int, len(p.servers))
	for i, it := range items {
		u.load, u.size = u.load+p.loadOf(it), u.size+float64(it.Size)
		for _, c := range p.Placement.Candidates(it.Name, p.names) {
			if s := p.byName[c.Server]; s != nil && votes[s.index] == i {
				votes[s.index]++
			}
		}
	}
	allowed := make([]byte, len(votes))
	for i, n := range votes {
		if allowed[i] = '0'; n == len(items) {
			allowed[i] = '1'
		}
	}
	u.allowed = string(allowed)
	return u
}

// compare orders units by load. Among equals the one with less to copy is last, and so preferred.
func (u *unit) compare(o *unit) int {
	return cmp.Or(cmp.Compare(u.load, o.load), cmp.Compare(o.size, u.size))
}

// accepts reports whether a server may receive users from another.
func (s *server) accepts(from *server) bool {
	return s != from && s.Target && (s.Release == 0 || s.Release >= from.Release)
}

func (s *server) allows(u *unit) bool { return u.allowed[s.index] == '1' }
func (s *server) fits(u *unit) bool   { return u.size*headroom <= s.Free }

// move adds a unit to the plan. The source gains no free space: it may keep the files for a day.
func (p *planner) move(u *unit, from, to *server) {
	from.load, to.load, to.Free = from.load-u.load, to.load+u.load, to.Free-u.size*headroom
	to.received += len(u.items)
	for _, it := range u.items {
		p.Moves = append(p.Moves, Move{it, to.Server})
	}
	if first := u.items[0]; first.Split {
		p.Split++
	} else if len(u.items) > 1 && first.Name.IsInbox() {
		p.Families++
	}
}

// Drain moves everything off one of the site's backends. Each family goes where its other members are, or else to the
// target whose use is lowest with it.
func Drain(site Site, source mbox.Server) Plan {
	p := newPlanner(site)
	from := p.byName[source]
	relatives := map[int]map[*server]int{} // by family
	var units []*unit
	for _, items := range p.group(func(it *Item) bool { return it.Server == source && it.Busy == "" }) {
		units = append(units, p.newUnit(items))
	}
	for i := range p.Items {
		switch it, s := &p.Items[i], p.byName[p.Items[i].Server]; {
		case s == from && it.Busy != "":
			p.Skipped = append(p.Skipped, Skipped{it, it.Busy})
		case s != from && s != nil:
			if relatives[it.Family] == nil {
				relatives[it.Family] = map[*server]int{}
			}
			relatives[it.Family][s]++
		}
	}
	slices.SortStableFunc(units, func(a, b *unit) int { return b.compare(a) }) // the small ones even out what the large leave
	for _, u := range units {
		near := relatives[u.items[0].Family]
		to, reason := p.destination(u, from, near)
		switch {
		case to != nil:
			p.move(u, from, to)
		case len(u.items) == 1:
			p.Skipped = append(p.Skipped, Skipped{u.items[0], reason})
		default:
			p.scatter(u, from, maps.Clone(near))
		}
	}
	return p.Plan
}

// scatter moves the members of a family that no target can take as a whole.
func (p *planner) scatter(family *unit, from *server, near map[*server]int) {
	if near == nil {
		near = map[*server]int{}
	}
	moves, split := len(p.Moves), p.Split
	for _, it := range family.items {
		u := p.newUnit([]*Item{it})
		if to, reason := p.destination(u, from, near); to != nil {
			p.move(u, from, to)
			near[to]++
		} else {
			p.Skipped = append(p.Skipped, Skipped{it, reason})
		}
	}
	if len(p.Moves) > moves {
		p.Split = split + 1
	}
}

// destination returns the best target, or why there is none. near counts the relatives on each server.
func (p *planner) destination(u *unit, from *server, near map[*server]int) (best *server, reason string) {
	reasons := [...]string{"no other backend is open and runs the same or a newer Cyrus release",
		"the placement rules allow no open backend", "no backend has enough free space"}
	passed := 0
	with := func(s *server) float64 {
		if u.load == 0 {
			return float64(s.received) / s.Capacity // or all empty mailboxes would go to one backend
		}
		return (s.load + u.load) / s.Capacity
	}
	for _, s := range p.servers {
		switch {
		case !s.accepts(from):
		case !s.allows(u):
			passed = max(passed, 1)
		case !s.fits(u):
			passed = 2
		case best == nil || cmp.Or(near[best]-near[s], cmp.Compare(with(s), with(best))) < 0:
			best = s
		}
	}
	return best, reasons[passed]
}
