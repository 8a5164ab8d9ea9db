package mbox

import "strings"

// Walk is a way through a copy that leaves out what cannot count, so that its cost follows what is looked for.
type Walk struct {
	From   Name // not before this one
	Prefix Name // what all names begin with
	// Depth is how many separators the names that are looked for have at most, without those of the domain; negative for
	// any number. Of what lies deeper the first record stands for all that share their first levels with it: it shows
	// that these levels exist.
	Depth int
	Want  func(Entry) bool // nil for every record
}

// Over yields records in OrderDB.
func (w Walk) Over(v View, yield func(Entry) bool) {
	on := true
	if !strings.ContainsAny(string(w.Prefix), ".^") || strings.Contains(string(w.Prefix), "!") {
		w.part(v, w.Prefix, func(Name) bool { return true }, yield)
		return
	}
	// A prefix may be the beginning of names and of domains, which sort the same octets differently: first all names,
	// then all domains.
	inDomain := func(n Name) bool { return strings.IndexByte(string(n), '!') >= len(w.Prefix) }
	w.part(v, w.Prefix, func(n Name) bool { return !inDomain(n) }, func(e Entry) bool { on = yield(e); return on })
	if on {
		w.part(v, w.Prefix+"!", inDomain, yield)
	}
}

// part walks the names from one on that begin with the prefix and belong. A "." of a domain and a "^" of a name sort
// alike, so others may stand among them.
func (w Walk) part(v View, from Name, belongs func(Name) bool, yield func(Entry) bool) {
	if OrderDB.Compare(w.From, from) > 0 {
		from = w.From
	}
	for more := true; more; {
		more = false
		v.Ascend(from, func(e Entry) bool {
			switch {
			case !strings.HasPrefix(string(e.Name), string(w.Prefix)) && !strings.HasPrefix(caretToDot(e.Name), caretToDot(w.Prefix)):
				return false
			case !strings.HasPrefix(string(e.Name), string(w.Prefix)), !belongs(e.Name), w.Want != nil && !w.Want(e):
				return true
			case !yield(e):
				return false
			}
			if top, deeper := e.Name.top(w.Depth); deeper {
				from, more = top+afterTree, true
				return false
			}
			return true
		})
	}
}

func caretToDot(n Name) string { return strings.ReplaceAll(string(n), "^", ".") }

// afterTree behind a name gives what sorts behind everything below that name, and before all else that does: in OrderDB
// the separator comes right before the blank.
const afterTree = " "

// top returns the first levels of a name, up to depth separators, and whether there are more.
func (n Name) top(depth int) (top Name, deeper bool) {
	if depth < 0 {
		return n, false
	}
	for i := strings.IndexByte(string(n), '!') + 1; i < len(n); i++ {
		if n[i] != '.' {
			continue
		}
		if depth == 0 {
			return n[:i], true
		}
		depth--
	}
	return n, false
}

// Depth is how many separators a match has at most, negative for any number.
func (p Pattern) Depth() int {
	if strings.Contains(p.text, "*") {
		return -1
	}
	return strings.Count(p.text, string(p.sep))
}
