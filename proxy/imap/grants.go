package imap

import (
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"murder/internal/mbox"
)

// grantee is an ACL identifier and the domain of the mailboxes that name it. The domain is "" with crossdomains.
type grantee struct{ id, domain string }

// nameSet is a set of names in the order of the map.
type nameSet = btree.BTreeG[mbox.Name]

// grant is the mailboxes of others on which one grantee has the right "l".
type grant struct {
	names  *nameSet
	frozen *nameSet // a copy-on-write snapshot for readers; nil after a change
}

func (t *tables) domainOf(name mbox.Name) string {
	if t.ns.CrossDomains {
		return ""
	}
	domain, _ := name.Split()
	return domain
}

func (t *tables) grant(e mbox.Entry) {
	owner, owned := t.ns.Owner(e.Name)
	e.ACL.Entries(func(id, rights string) bool {
		t.groups = t.groups || strings.HasPrefix(strings.TrimPrefix(id, "-"), "group:")
		if strings.HasPrefix(id, "-") || owned && id == string(owner) || !strings.Contains(rights, "l") {
			return true
		}
		key := grantee{id, t.domainOf(e.Name)}
		g := t.grants[key]
		if g == nil {
			less := func(a, b mbox.Name) bool { return mbox.OrderDB.Compare(a, b) < 0 }
			g = &grant{names: btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
			t.grants[key] = g
		}
		g.names.Set(e.Name)
		g.frozen = nil
		t.granted[e.Name] = append(t.granted[e.Name], id)
		return true
	})
}

func (t *tables) revoke(name mbox.Name) {
	for _, id := range t.granted[name] {
		key := grantee{id, t.domainOf(name)}
		g := t.grants[key]
		if g == nil { // the ACL names the identifier twice
			continue
		}
		g.names.Delete(name)
		if g.frozen = nil; g.names.Len() == 0 {
			delete(t.grants, key)
		}
	}
	delete(t.granted, name)
}

func (f *follower) usesGroups() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.groups
}

// grants is a snapshot of the mailboxes that some ACL entry lets a user look up. A negative entry may still deny it.
type grants []*nameSet

// others returns the grants of a user. Its cost does not depend on their number.
func (f *follower) others(user mbox.UserID, groups []string) grants {
	ids := []string{"anyone", string(user)}
	for _, group := range groups {
		ids = append(ids, "group:"+group)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	domain := f.domainOf(f.ns.Inbox(user))
	var sets grants
	for _, id := range ids {
		if g := f.grants[grantee{id, domain}]; g != nil {
			if g.frozen == nil {
				g.frozen = g.names.Copy()
			}
			sets = append(sets, g.frozen)
		}
	}
	return sets
}

func (g grants) has(name mbox.Name) bool {
	return slices.ContainsFunc(g, func(set *nameSet) bool { _, ok := set.Get(name); return ok })
}

// from returns a function that yields each name once, in order, starting at a position. It returns "" at the end.
func (g grants) from(start mbox.Name) (next func() mbox.Name) {
	var cursors []*btree.IterG[mbox.Name]
	for _, set := range g {
		if it := set.Iter(); it.Seek(start) { // without locks, an iterator needs no release
			cursors = append(cursors, &it)
		}
	}
	return func() mbox.Name {
		if len(cursors) == 0 {
			return ""
		}
		name := slices.MinFunc(cursors, func(a, b *btree.IterG[mbox.Name]) int { return mbox.OrderDB.Compare(a.Item(), b.Item()) }).Item()
		cursors = slices.DeleteFunc(cursors, func(it *btree.IterG[mbox.Name]) bool { return it.Item() == name && !it.Next() })
		return name
	}
}

// grantedView is a view whose Ascend yields only granted mailboxes.
type grantedView struct {
	mbox.View
	grants grants
}

// Ascend seeks in the map only where granted names are not neighbours there.
func (v grantedView) Ascend(from mbox.Name, yield func(mbox.Entry) bool) {
	next := v.grants.from(from)
	for name := next(); name != ""; {
		found := false
		v.View.Ascend(name, func(e mbox.Entry) bool {
			if e.Name != name {
				return false
			}
			if found, name = true, ""; yield(e) {
				name = next()
			}
			return name != ""
		})
		if !found {
			name = next()
		}
	}
}
