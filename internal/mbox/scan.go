package mbox

import (
	"slices"
	"strings"
)

// Scan visits the records that a listing needs and seeks past the rest, so that its cost follows the size of the listing.
// Viewer.Scan creates one.
type Scan struct {
	ranges []scanRange
	// excluded returns the root of the tree that contains n, if the scan omits that tree. It may be nil.
	excluded func(n Name) (root Name, ok bool)
}

// scanRange is the names that have a common prefix after their domain.
type scanRange struct {
	domain     string
	allDomains bool
	prefix     string
	whole      bool // prefix is a complete name: the range is that name and its descendants
	depth      int  // as in Walk
	sample     bool // one record is enough

	next Name // the scan needs no record before this one; "" if it needs the next record
	done bool
}

// Empty reports whether the scan visits nothing, whatever the map contains.
func (s Scan) Empty() bool { return len(s.ranges) == 0 }

// Over yields records in OrderDB. Of those that want accepts, it yields all that match a pattern, and at least one descendant of
// every name or level that matches. It may yield others too. want is called right before yield.
func (s Scan) Over(v View, want, yield func(Entry) bool) {
	ranges := slices.Clone(s.ranges)
	for i := range ranges {
		if !ranges[i].allDomains {
			ranges[i].next = ranges[i].start(ranges[i].domain)
		}
	}
	for seek := len(ranges) > 0; seek; {
		from := slices.MinFunc(ranges, func(a, b scanRange) int { return OrderDB.Compare(a.next, b.next) }).next
		seek = false
		v.Ascend(from, func(e Entry) bool {
			wanted, step := s.visit(ranges, e, want)
			if wanted && !yield(e) {
				return false
			}
			if !step {
				ranges = slices.DeleteFunc(ranges, func(r scanRange) bool { return r.done })
				seek = len(ranges) > 0
			}
			return step
		})
	}
}

// visit advances every range past e. It reports whether to yield e, and whether a range needs the record after it.
func (s Scan) visit(ranges []scanRange, e Entry, want func(Entry) bool) (wanted, step bool) {
	asked := false
	for i := range ranges {
		r := &ranges[i]
		if r.done || r.next != "" && OrderDB.Compare(e.Name, r.next) < 0 {
			continue
		}
		r.next = ""
		if !r.contains(e.Name) {
			r.skip(e.Name)
		} else if root, ok := s.excludes(e.Name); ok {
			r.next = pastTree(root, e.Name)
		} else {
			if !asked {
				asked, wanted = true, want(e)
			}
			if top, _ := e.Name.top(r.depth); wanted {
				r.next, r.done = pastTree(top, e.Name), r.sample
			}
		}
		if r.next != "" && OrderDB.Compare(r.next, e.Name) <= 0 {
			r.next = "" // a name with unusual bytes must not cause a loop
		}
		step = step || !r.done && r.next == ""
	}
	return wanted, step
}

func (s Scan) excludes(n Name) (Name, bool) {
	if s.excluded == nil {
		return "", false
	}
	return s.excluded(n)
}

// pastTree returns the position after the descendants of root, or "" if n is root itself: a domain of the same name sorts
// between a top-level name and its descendants.
func pastTree(root, n Name) Name {
	if root == n {
		return ""
	}
	return root + afterTree
}

func (r *scanRange) start(domain string) Name {
	if domain == "" {
		return Name(r.prefix)
	}
	return Name(domain + "!" + r.prefix)
}

func (r *scanRange) contains(n Name) bool {
	domain, local := n.Split()
	rest, ok := strings.CutPrefix(string(local), r.prefix)
	return ok && (r.allDomains || domain == r.domain) && (!r.whole || rest == "" || rest[0] == '.')
}

// skip moves the range on from n, which it does not contain. In OrderDB each domain is contiguous, and sorts among the
// top-level names of the default domain.
func (r *scanRange) skip(n Name) {
	domain, _ := n.Split()
	start := r.start(domain)
	before := OrderDB.Compare(n, start) < 0
	switch {
	case domain == "" && r.allDomains:
		top, _ := n.top(0)
		if r.next = pastTree(top, n); r.next != "" && before && OrderDB.Compare(start, r.next) < 0 {
			r.next = start
		}
	case r.allDomains && before:
		r.next = start
	case r.allDomains, r.domain == "" && domain != "" && r.surrounds(domain):
		r.next = Name(domain + "!\xff")
	default:
		r.done = true
	}
}

// surrounds reports whether names of a range in the default domain can sort after a domain.
func (r *scanRange) surrounds(domain string) bool {
	rest, ok := strings.CutPrefix(domain, caretToDot(Name(r.prefix)))
	return ok && !strings.Contains(r.prefix, ".") && (!r.whole || rest == "")
}
