package balance

import (
	"cmp"
	"slices"
	"strings"

	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// maxSharers is how many people a folder may be shared with, and how many users one person may have rights from, before
	// that says nothing about who works together.
	maxSharers = 20
	// MaxFamily is the most users in a family. A larger one is split.
	MaxFamily = 50
)

// Item is what one move takes along: a user, or one shared mailbox.
type Item struct {
	Name      mbox.Name // the inbox, or the shared mailbox
	Server    mbox.Server
	Mailboxes []mbox.Name // those on Server, Name first
	// Family is equal for items that should be on one backend: users who share folders or calendars, and the mailboxes of
	// one shared tree.
	Family int
	// Split marks the members of a family that had more than MaxFamily users.
	Split bool

	// The caller of Scan sets the remaining fields.

	Size   uint64 // bytes
	Busy   string // why it cannot be moved now; "" if it can
	Recent bool   // it was moved recently, so only a drain moves it again
}

// Scan groups the records of the map into items, in the map's order. strays are the records that no move takes along:
// deleted mailboxes of no user, and folders that are not on the backend of their inbox.
func Scan(v mbox.View, ns mbox.Namespace) (items []Item, strays []mbox.Entry) {
	index := map[mbox.Name]int{}
	v.Ascend("", func(e mbox.Entry) bool {
		if fsm.MoveRoot(e.Name) == e.Name && !ns.IsDeleted(e.Name) {
			index[e.Name] = len(items)
			items = append(items, Item{Name: e.Name, Server: e.Location.Server(), Mailboxes: []mbox.Name{e.Name}})
		}
		return true
	})
	var links []link
	v.Ascend("", func(e mbox.Entry) bool {
		i, ok := index[fsm.MoveRoot(e.Name)]
		if !ok || items[i].Server != e.Location.Server() {
			strays = append(strays, e)
			return true
		}
		it := &items[i]
		if e.Name != it.Name {
			it.Mailboxes = append(it.Mailboxes, e.Name)
		}
		if e.Missing {
			it.Busy = "its backend lacks " + string(e.Name)
		} else if e.Transfer {
			it.Busy = string(e.Name) + " is being transferred"
		}
		if it.Name.IsInbox() && !ns.IsDeleted(e.Name) {
			links = appendLinks(links, i, e.ACL, ns, index)
		}
		return true
	})
	setFamilies(items, links)
	return items, strays
}

// link says that one user has given another rights. Both are indexes of items.
type link struct{ owner, guest int }

func appendLinks(links []link, owner int, acl mbox.ACL, ns mbox.Namespace, index map[mbox.Name]int) []link {
	before := len(links)
	for id, rights := range acl.Entries {
		if rights == "" || id == "anyone" || strings.HasPrefix(id, "-") || strings.HasPrefix(id, "group:") {
			continue
		}
		if guest, ok := index[ns.Inbox(mbox.UserID(id))]; ok && guest != owner {
			links = append(links, link{owner, guest})
		}
	}
	if len(links)-before > maxSharers {
		return links[:before]
	}
	return links
}

// setFamilies joins linked users, and the mailboxes of each shared tree.
func setFamilies(items []Item, links []link) {
	slices.SortFunc(links, func(a, b link) int { return cmp.Or(a.owner-b.owner, a.guest-b.guest) })
	links = slices.Compact(links)
	hosts := make([]int, len(items)) // how many users have given this one rights
	for _, l := range links {
		hosts[l.guest]++
	}
	// The most exclusive links go first, so that a family is split at its loosest.
	slices.SortStableFunc(links, func(a, b link) int { return hosts[a.guest] - hosts[b.guest] })

	parent, members := make([]int, len(items)), make([]int, len(items))
	for i := range items {
		parent[i], members[i] = i, 1
	}
	find := func(i int) int {
		for ; parent[i] != i; i = parent[i] {
			parent[i] = parent[parent[i]]
		}
		return i
	}
	split := map[int]bool{}
	for _, l := range links {
		switch a, b := find(l.owner), find(l.guest); {
		case a == b || hosts[l.guest] > maxSharers: // such as a help desk's account
		case members[a]+members[b] > MaxFamily:
			split[a], split[b] = true, true
		default:
			parent[b], members[a], split[a] = a, members[a]+members[b], split[a] || split[b]
		}
	}
	trees := map[mbox.Name]int{}
	for i := range items {
		it := &items[i]
		it.Family = find(i)
		if it.Split = split[it.Family]; it.Name.IsInbox() {
			continue
		}
		top := it.Name
		for up, ok := top.Parent(); ok; up, ok = up.Parent() {
			top = up
		}
		if _, ok := trees[top]; !ok {
			trees[top] = i
		}
		it.Family = trees[top]
	}
}

// Family returns the inboxes of the users who share folders or calendars with a user, directly or through each other. It
// includes the given inbox, unless the map lacks it. It reads the whole map.
func Family(v mbox.View, ns mbox.Namespace, inbox mbox.Name) (names []mbox.Name) {
	items, _ := Scan(v, ns)
	i := slices.IndexFunc(items, func(it Item) bool { return it.Name == inbox })
	for _, it := range items {
		if i >= 0 && it.Family == items[i].Family {
			names = append(names, it.Name)
		}
	}
	return names
}
