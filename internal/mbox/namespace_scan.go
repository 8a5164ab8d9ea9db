package mbox

import (
	"strings"
	"unicode/utf8"
)

// Area is a part of the map as one viewer sees it. Listings show the areas in this order.
type Area uint8

const (
	// Personal is the viewer's INBOX and its descendants. For an administrator it is the whole map.
	Personal Area = iota
	// OtherUsers is the mailboxes of all other users.
	OtherUsers
	// Shared is the mailboxes that belong to no user.
	Shared
)

// stem is what all matches of a pattern have in common.
type stem struct {
	text  string // their prefix, in modified UTF-7
	whole bool   // the pattern has no wildcard
	depth int    // as Pattern.Depth
}

// Scan returns the scan of an area for a listing of patterns. It does not check rights.
func (v Viewer) Scan(area Area, patterns []Pattern) Scan {
	var s Scan
	noOther, noShared := v.Hides()
	for _, p := range patterns {
		texts := []string{p.text}
		if p.fold != "" {
			texts = append(texts, p.fold)
		}
		for _, text := range texts {
			switch {
			case v.admin && area == Personal:
				s.ranges = append(s.ranges, v.adminRanges(text)...)
			case v.admin:
			case area == Personal:
				s.ranges = append(s.ranges, v.personalRanges(v.stem(text))...)
			case area == OtherUsers && !noOther:
				s.ranges = append(s.ranges, v.otherRanges(v.stem(text))...)
			case area == Shared && !noShared:
				s.ranges = append(s.ranges, v.sharedRanges(v.stem(text))...)
			}
		}
	}
	switch area {
	case OtherUsers:
		s.excluded = func(n Name) (Name, bool) { return v.inbox, v.Owns(n) }
	case Shared:
		s.excluded = func(n Name) (Name, bool) {
			top, _ := n.top(0)
			_, owned := n.User()
			return top, owned || v.ns.IsDeleted(n)
		}
	}
	return s
}

func (v Viewer) stem(pattern string) stem {
	p := Pattern{text: pattern, sep: v.Separator()}
	s := stem{text: p.Prefix(), depth: p.Depth()}
	s.whole = s.text == pattern
	if v.utf8 {
		if !s.whole { // the encoding of a run of non-ASCII characters depends on all of it
			s.text = strings.TrimRightFunc(s.text, func(r rune) bool { return r >= utf8.RuneSelf })
		}
		if encoded, err := EncodeUTF7(s.text); err == nil {
			s.text = encoded
		}
	}
	return s
}

// cutAt shortens the stem to the text before the first of chars.
func (s stem) cutAt(chars string) stem {
	if i := strings.IndexAny(s.text, chars); i >= 0 {
		s.text, s.whole = s.text[:i], false
	}
	return s
}

// mount returns the range for the matches that begin with external. Their internal names begin with internal instead.
func (v Viewer) mount(s stem, external, domain, internal string) []scanRange {
	sep := string(v.Separator())
	if domain == "" {
		s = s.cutAt("!") // it would end a domain
	}
	r := scanRange{domain: domain, prefix: internal, depth: -1}
	if rest, ok := strings.CutPrefix(s.text, external); ok {
		r.prefix += v.join(strings.Split(rest, sep))
		r.whole = s.whole
	} else if !strings.HasPrefix(external, s.text) {
		return nil
	}
	if s.depth >= 0 {
		below := s.depth - strings.Count(external, sep)
		r.depth = max(below, 0) + strings.Count(internal, ".")
		r.sample = below < 0 && strings.HasSuffix(external, sep)
	}
	return []scanRange{r}
}

func (v Viewer) personalRanges(s stem) []scanRange {
	sep := string(v.Separator())
	_, local := v.inbox.Split()
	inbox := string(local)
	if s.text == "" && s.depth < 0 {
		return []scanRange{{domain: v.domain, prefix: inbox, whole: true, depth: -1}}
	}
	list := []scanRange{{domain: v.domain, prefix: inbox, whole: true, sample: true}}
	if !v.alt() {
		return append(list, v.mount(s, "INBOX"+sep, v.domain, inbox+".")...)
	}
	list = append(list, v.mount(s, "", v.domain, inbox+".")...)
	if s.text == "" {
		return list
	}
	list = append(list, v.mount(s, "INBOX"+sep, v.domain, inbox+".INBOX.")...)
	// Folders with a reserved name (see ownAlt). The single letters cover every spelling of INBOX.
	for _, name := range []string{"i", "I", v.ns.altPrefix(), v.ns.userPrefix(), v.ns.sharedPrefix()} {
		list = append(list, v.mount(s, v.ns.altPrefix()+sep+name, v.domain, inbox+"."+v.join([]string{name}))...)
	}
	return list
}

func (v Viewer) otherRanges(s stem) []scanRange {
	return v.acrossDomains(s, v.otherPrefix()+string(v.Separator()), "user.")
}

func (v Viewer) sharedRanges(s stem) []scanRange {
	sep := string(v.Separator())
	if !v.alt() {
		if first, _, deep := strings.Cut(s.text, sep); (deep || s.whole) && strings.EqualFold(first, "INBOX") {
			return nil
		}
		return v.mount(s, "", v.domain, "")
	}
	list := v.acrossDomains(s, v.ns.sharedPrefix()+sep, "")
	if v.domain == "" {
		return list
	}
	// Cyrus: even with crossdomains, a user in a domain is shown only its shared mailboxes (mboxlist_do_find).
	var home []scanRange
	for _, r := range list {
		if r.allDomains || r.domain == v.domain {
			r.domain, r.allDomains = v.domain, false
			home = append(home, r)
		}
	}
	return home
}

// acrossDomains is mount for names whose first level after external may end in "@domain" (see crossDomain).
func (v Viewer) acrossDomains(s stem, external, internal string) []scanRange {
	if !v.ns.CrossDomains {
		return v.mount(s, external, v.domain, internal)
	}
	rest, inside := strings.CutPrefix(s.text, external)
	level, _, deep := strings.Cut(rest, string(v.Separator()))
	if !v.ns.Virtual || !inside || !deep && !s.whole {
		return inAllDomains(v.mount(s.cutAt("@"), external, "", internal))
	}
	// The level is complete. It has no suffix in the viewer's domain or the default one, or it names its domain.
	list := append(v.mount(s, external, v.domain, internal), v.mount(s, external, "", internal)...)
	if name, domain, ok := v.cutCrossDomain(level); ok && name != level {
		s.text = external + name + rest[len(level):]
		list = append(list, v.mount(s, external, v.ns.internalDomain(domain), internal)...)
	}
	return list
}

// adminRanges covers an administrator's names, which end in "@domain" outside the administrator's own domain.
func (v Viewer) adminRanges(pattern string) []scanRange {
	s := v.stem(pattern)
	var list []scanRange
	if s.whole || !v.ns.Virtual && s.text != "" {
		list = v.mount(s, "", v.domain, "")
	}
	local, domain := cutDomain(pattern)
	switch {
	case v.ns.Virtual && domain != "" && !strings.ContainsAny(domain, "*%/!"): // as in Internal
		return append(list, v.mount(v.stem(local), "", v.ns.internalDomain(domain), "")...)
	case list != nil:
		return list
	}
	return inAllDomains(v.mount(s.cutAt("@"), "", "", ""))
}

// internalDomain returns a domain as internal names have it.
func (ns *Namespace) internalDomain(domain string) string {
	if domain == ns.DefaultDomain {
		return ""
	}
	return domain
}

func inAllDomains(list []scanRange) []scanRange {
	for i := range list {
		list[i].allDomains = true
	}
	return list
}
