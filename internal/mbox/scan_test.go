package mbox

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// listing returns the names and levels that match, each with whether it has children. It skips names that the user may not see.
func listing(v Viewer, patterns []Pattern, names []Name) map[string]bool {
	lines := make(map[string]bool)
	for _, n := range names {
		ext, _ := v.External(n)
		path, domain := string(ext), ""
		if d, _ := n.Split(); v.admin && d != v.domain {
			path, domain = cutDomain(path)
			domain = "@" + domain
		}
		for i := range len(path) + 1 {
			if i < len(path) && path[i] != v.Separator() {
				continue
			}
			name := path[:i] + domain
			if slices.ContainsFunc(patterns, func(p Pattern) bool { return p.Match(Extern(name)) }) {
				lines[name+map[bool]string{true: " exists", false: " has children"}[i == len(path)]] = true
			}
		}
	}
	return lines
}

func scanAll(v Viewer, view View, patterns []Pattern, want func(Entry) bool) (names []Name) {
	for _, area := range []Area{Personal, OtherUsers, Shared} {
		v.Scan(area, patterns).Over(view, want, func(e Entry) bool { names = append(names, e.Name); return true })
	}
	return names
}

// A scan gives the same listing as a pass over the whole map, in every layout.
func TestScan(t *testing.T) {
	rnd := rand.New(rand.NewPCG(5, 5))
	pick := func(list ...string) string { return list[rnd.IntN(len(list))] }
	coin := func() bool { return rnd.IntN(2) == 0 }
	for range 4000 {
		ns := &Namespace{Alt: coin(), Dot: coin(), Virtual: coin(), DefaultDomain: "home.test"}
		ns.CrossDomains, ns.OnlyOtherDomains = ns.Virtual && coin(), coin()
		user := "a"
		if ns.Virtual {
			user += pick("", "@a.b", "@user")
		}
		v := ns.View(UserID(user), rnd.IntN(3) == 0, coin())
		view := &sorted{}
		for range rnd.IntN(40) {
			name := pick("user.a", "user.a", "user.a", "user.ab", "user.a^b", "a", "a^b", "b", "user", "DELETED.user.a")
			for range rnd.IntN(4) {
				name += "." + pick("a", "a", "a b", "a^b", "ab", "INBOX", "inbox", "Other Users", "R&AOQ-", "R&AOQA5A-x")
			}
			if ns.Virtual {
				if name = pick("", "", "a!", "a.b!", "user!") + name; strings.Contains(name, "!") && rnd.IntN(5) == 0 {
					name += "!x"
				}
			}
			view.names = append(view.names, Name(name))
		}
		slices.SortFunc(view.names, OrderDB.Compare)
		view.names = slices.Compact(view.names)
		hidden := rnd.IntN(8)
		want := func(e Entry) bool {
			_, ok := v.External(e.Name)
			domain, _ := e.Name.Split()
			_, owned := e.Name.User()
			return ok && len(e.Name)%5 != hidden && (v.admin || owned || v.domain == "" || domain == v.domain)
		}
		visible := slices.DeleteFunc(slices.Clone(view.names), func(n Name) bool { return !want(Entry{Name: n}) })
		var patterns []Pattern
		for range 1 + rnd.IntN(2) {
			text, sep := "inbox", string(v.Separator())
			if len(visible) > 0 && rnd.IntN(20) > 0 {
				ext, _ := v.External(visible[rnd.IntN(len(visible))])
				text = string(ext)
			}
			suffix := ""
			if local, domain := cutDomain(text); v.admin && domain != "" && coin() {
				text, suffix = local, "@"+domain
			}
			if runes := []rune(text); coin() {
				text = string(runes[:rnd.IntN(len(runes)+1)])
			}
			text += pick("", "", "%", "*", sep+"%", "%"+sep+"%", "%"+sep+"a") + suffix
			patterns = append(patterns, CompilePattern("", text, v.Separator()))
		}
		scanned := scanAll(v, view, patterns, want)
		got, all := listing(v, patterns, scanned), listing(v, patterns, visible)
		if twice := len(slices.Compact(slices.Sorted(slices.Values(scanned)))) != len(scanned); twice || len(got) != len(all) {
			t.Fatalf("%+v as %+v\npatterns %+v in %q\nscanned %q\ngot  %v\nwant %v", *ns, v, patterns, visible, scanned, got, all)
		}
	}
}

// Ten times the mailboxes cost nothing more when the listing is the same.
func TestScanCost(t *testing.T) {
	build := func(n int) *sorted {
		view := &sorted{}
		for _, domain := range []string{"", "one.test!", "two.test!"} {
			for _, name := range []string{"user.me", "user.me.Work", "user.me.Work.f1", "user.you", "user.you.Sent", "team", "team.f1"} {
				view.names = append(view.names, Name(domain+name))
			}
			for i := range n {
				for _, tree := range []string{"user.me.Work.f1%d", "user.u%d", "user.u%d.Sent", "team.f1%d", "DELETED.user.me.f%d"} {
					view.names = append(view.names, Name(domain+fmt.Sprintf(tree, i)))
				}
			}
		}
		view.names = append(view.names, "small.test!user.one")
		slices.SortFunc(view.names, OrderDB.Compare)
		return view
	}
	small, large := build(100), build(1000)
	alt, plain := &Namespace{Alt: true, Virtual: true}, &Namespace{Dot: true, Virtual: true}
	cross := &Namespace{Alt: true, Virtual: true, CrossDomains: true}
	for v, patterns := range map[Viewer][]string{
		alt.View("me", false, false):            {"INBOX", "%", "Work", "Work/f1", "Shared Folders/%", "Shared Folders/team/f1", "Other Users/you/*", "A*"},
		alt.View("me@one.test", false, true):    {"INBOX", "%", "Work/f1", "Shared Folders/%", "Other Users/you/%", "Entwürfe"},
		plain.View("me", false, false):          {"INBOX", "%", "INBOX.%", "team.f1", "user.you.*"},
		cross.View("me@one.test", false, false): {"%", "Other Users/you@two.test/*", "Other Users/you*", "Shared Folders/%"},
		alt.View("cyrus", true, false):          {"user/you", "user/you@one.test", "user/you/*", "user/you*", "user/you/%@two.test", "*@small.test", "user/%@small.test", "%"},
		plain.View("cyrus", true, true):         {"user.you@one.test", "user.you.*@one.test", "*@small.test"},
	} {
		for _, pattern := range patterns {
			for _, view := range []*sorted{small, large} {
				view.seen = 0
				scanAll(v, view, []Pattern{CompilePattern("", pattern, v.Separator())}, func(Entry) bool { return true })
			}
			if large.seen != small.seen || small.seen > 40 {
				t.Errorf("%s lists %q: visited %d records, and %d in ten times the map", v.user, pattern, small.seen, large.seen)
			}
		}
	}
}
