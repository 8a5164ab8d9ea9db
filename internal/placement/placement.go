// Package placement chooses the backend for a new user, a new top-level shared mailbox or a user who is being moved.
//
// It does no I/O. The caller gets the candidates from Config.Candidates, adds what it knows of their load, and has
// Config.Order rank them.
package placement

import (
	"cmp"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"murder/internal/mbox"
)

// Policy is a way to rank backends.
type Policy string

const (
	LeastMailboxes  Policy = "least-mailboxes" // fewest records in the map; the default
	RoundRobin      Policy = "round-robin"
	Random          Policy = "random"
	Weighted        Policy = "weighted"                   // random, in proportion to the weights
	FreeSpace       Policy = "freespace-most"             // most bytes free
	FreePercent     Policy = "freespace-percent-most"     // least full
	FreePercentRand Policy = "freespace-percent-weighted" // random, in proportion to the percentage free
	// FreePercentDelta is random, in proportion to how much emptier a backend is than the fullest. It evens them out faster.
	FreePercentDelta Policy = "freespace-percent-weighted-delta"
	Explicit         Policy = "explicit" // only where the administrator or a rule says
)

// Policies lists every policy.
var Policies = []Policy{LeastMailboxes, RoundRobin, Random, Weighted, FreeSpace, FreePercent, FreePercentRand, FreePercentDelta, Explicit}

// Rule restricts some mailboxes to some backends.
type Rule struct {
	Domain  string         // "" for any
	Match   *regexp.Regexp // applied to the internal name without its domain; nil for any
	Servers []mbox.Server
}

func (r Rule) matches(name mbox.Name) bool {
	domain, local := name.Split()
	return (r.Domain == "" || r.Domain == domain) && (r.Match == nil || r.Match.MatchString(string(local)))
}

// Config is a site's placement settings.
type Config struct {
	Policy Policy
	// Rules override Servers and Explicit. The first that matches applies.
	Rules []Rule
	// Servers are the backends to choose from. Empty means all.
	Servers []mbox.Server
	// Weight returns a backend's share under Weighted. nil gives each 1.
	Weight func(mbox.Server) int
	// FullAt is the disk usage in percent from which a backend is skipped, unless all have reached it.
	// Cyrus: serverlist_select_soft_usage_limit.
	FullAt int
	// NearlyFull takes the place of FullAt if that is 0. It may be nil.
	NearlyFull func(mbox.Server) bool
	// Accept reports whether a backend takes new mailboxes now. nil accepts all.
	Accept func(mbox.Server) bool
}

// NeedsSpace reports whether Order uses the candidates' disk space.
func (c *Config) NeedsSpace() bool {
	return strings.HasPrefix(string(c.Policy), "freespace-") || c.FullAt > 0
}

// Accepts reports whether a backend takes new mailboxes now.
func (c *Config) Accepts(server mbox.Server) bool { return c.Accept == nil || c.Accept(server) }

// Space is a backend's disk space, in one unit for all backends. The zero value means unknown.
type Space struct{ Free, Total float64 }

// share is the fraction that is free.
func (s Space) share() float64 {
	if s.Total <= 0 {
		return 0
	}
	return s.Free / s.Total
}

// Candidate is a backend that may get a mailbox.
type Candidate struct {
	Server    mbox.Server
	Mailboxes int
	Space     Space
	Weight    int
	Closed    bool // takes no new mailboxes now, for example while it is drained
}

// Candidates returns the backends on which the settings allow a mailbox, sorted by name, with Weight and Closed set.
// all is the list of all backends.
func (c *Config) Candidates(name mbox.Name, all []mbox.Server) []Candidate {
	servers := c.Servers
	if i := slices.IndexFunc(c.Rules, func(r Rule) bool { return r.matches(name) }); i >= 0 {
		servers = c.Rules[i].Servers
	} else if c.Policy == Explicit {
		return nil
	} else if len(servers) == 0 {
		servers = all
	}
	var list []Candidate
	for _, server := range slices.Sorted(slices.Values(servers)) {
		weight := 1
		if c.Weight != nil {
			weight = c.Weight(server)
		}
		list = append(list, Candidate{Server: server, Weight: weight, Closed: !c.Accepts(server)})
	}
	return list
}

// Order returns the candidates that are neither closed nor full, best first. The caller increments turn for each
// placement: equal candidates take turns, so that a burst does not go to one backend.
func (c *Config) Order(candidates []Candidate, turn uint64) []mbox.Server {
	list := slices.DeleteFunc(slices.Clone(candidates), func(b Candidate) bool { return b.Closed })
	if len(list) == 0 {
		return nil
	}
	if notFull := slices.DeleteFunc(slices.Clone(list), c.full); len(notFull) > 0 {
		list = notFull
	}
	fullest := 1.0
	for _, b := range list {
		fullest = min(fullest, b.Space.share())
	}
	first := turn % uint64(len(list))
	order := make([]mbox.Server, 0, len(list))
	scores := make(map[mbox.Server]float64, len(list))
	for _, b := range slices.Concat(list[first:], list[:first]) {
		order = append(order, b.Server)
		scores[b.Server] = c.Policy.score(b, fullest)
	}
	slices.SortStableFunc(order, func(a, b mbox.Server) int { return cmp.Compare(scores[b], scores[a]) })
	return order
}

func (c *Config) full(b Candidate) bool {
	if c.FullAt == 0 {
		return c.NearlyFull != nil && c.NearlyFull(b.Server)
	}
	return b.Space.Total > 0 && 100*(1-b.Space.share()) >= float64(c.FullAt)
}

// score rates a candidate; higher is better. fullest is the smallest free share among all candidates.
func (p Policy) score(b Candidate, fullest float64) float64 {
	switch p {
	case LeastMailboxes, "":
		return -float64(b.Mailboxes)
	case Random:
		return rand.Float64()
	case Weighted:
		return draw(float64(b.Weight))
	case FreeSpace:
		return b.Space.Free
	case FreePercent:
		return b.Space.share()
	case FreePercentRand:
		return draw(b.Space.share())
	case FreePercentDelta:
		// Cyrus adds half a percent, so that the fullest backend has a chance too.
		return draw(b.Space.share() - fullest + 0.005)
	}
	return 0
}

// draw returns u^(1/weight) for a random u. Each candidate draws the largest value in proportion to its weight.
func draw(weight float64) float64 {
	if weight <= 0 {
		return 0
	}
	return math.Pow(rand.Float64(), 1/weight)
}
