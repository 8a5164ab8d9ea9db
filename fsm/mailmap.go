package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"murder/internal/mbox"
)

// mailmap is the mailbox map: a tree of small items in the order of Cyrus's own database, with what
// many mailboxes share (location, ACL, state) kept once.
type mailmap struct {
	tree   *btree.BTreeG[item]
	shared map[shape]*shared
	counts []*tally // by server, in the order of their names
	digest *digester
}

// item is a mailbox in the tree: 32 octets and its name.
type item struct {
	name  mbox.Name
	index uint64
	*shared
}

// shared is a shape that refs mailboxes have. Everything but refs is constant, and only the owner
// of the machine reads refs and counts, so that copies of the tree may be read anywhere.
type shared struct {
	shape
	refs  int
	count *tally
}

// tally counts the records of one server, so that nobody has to walk the map for it. It is no part of the digest, nor of
// snapshots: it follows from the records.
type tally struct{ ServerCount }

type shape struct {
	location mbox.Location
	acl      string // with the owner's name replaced if packed
	packed   bool
	state    mbox.State
	transfer bool
	missing  bool
}

func newMailmap(d *digester) mailmap {
	return mailmap{
		tree: btree.NewBTreeGOptions(func(a, b item) bool { return mbox.OrderDB.Compare(a.name, b.name) < 0 },
			btree.Options{NoLocks: true}),
		shared: map[shape]*shared{},
		digest: d,
	}
}

func (it item) entry() mbox.Entry { return it.entryWith(unpackACL(it.shape, it.name)) }

func (it item) entryWith(acl mbox.ACL) mbox.Entry {
	return mbox.Entry{Name: it.name, Location: it.location, ACL: acl, State: it.state,
		Transfer: it.transfer, Missing: it.missing, Index: it.index}
}

func shapeOf(e mbox.Entry) shape {
	acl, packed := packACL(e.ACL, e.Name)
	return shape{location: e.Location, acl: acl, packed: packed, state: e.State, transfer: e.Transfer, missing: e.Missing}
}

func (m *mailmap) get(n mbox.Name) (item, bool) { return m.tree.Get(item{name: n}) }

func (m *mailmap) set(e mbox.Entry) {
	it := m.item(e.Name, e.Index, shapeOf(e))
	if old, replaced := m.tree.Set(it); replaced {
		m.release(old)
	}
}

func (m *mailmap) delete(n mbox.Name) {
	if old, ok := m.tree.Delete(item{name: n}); ok {
		m.release(old)
	}
}

func (m *mailmap) item(n mbox.Name, index uint64, s shape) item {
	it := item{name: n, index: index, shared: m.share(s)}
	it.use()
	toggle(m.digest, sectionMailboxes, appendItem, it)
	return it
}

// share returns the one copy of a shape. The caller must use it.
func (m *mailmap) share(s shape) *shared {
	sh := m.shared[s]
	if sh == nil {
		sh = &shared{shape: s, count: m.count(s.location.Server())}
		m.shared[s] = sh
	}
	return sh
}

// use counts one more mailbox with this shape.
func (sh *shared) use() {
	sh.refs++
	sh.count.add(sh.shape, 1)
}

// release is the opposite of item.
func (m *mailmap) release(it item) {
	toggle(m.digest, sectionMailboxes, appendItem, it)
	it.count.add(it.shape, -1)
	if it.refs--; it.refs == 0 {
		delete(m.shared, it.shape)
	}
	if it.count.Active+it.count.Reserved == 0 { // then no shape has it any more
		at, _ := m.find(it.count.Server)
		m.counts = slices.Delete(m.counts, at, at+1)
	}
}

func (m *mailmap) find(server mbox.Server) (at int, found bool) {
	return slices.BinarySearchFunc(m.counts, server, func(t *tally, s mbox.Server) int { return cmp.Compare(t.Server, s) })
}

// count returns the tally of a server, which may be new.
func (m *mailmap) count(server mbox.Server) *tally {
	at, found := m.find(server)
	if !found {
		m.counts = slices.Insert(m.counts, at, &tally{ServerCount{Server: server}})
	}
	return m.counts[at]
}

// serverCounts is a copy of the counts.
func (m *mailmap) serverCounts() []ServerCount {
	list := make([]ServerCount, len(m.counts))
	for i, t := range m.counts {
		list[i] = t.ServerCount
	}
	return list
}

func (t *tally) add(s shape, by int) {
	if s.missing {
		t.Missing += by
	}
	if s.state == mbox.Active {
		t.Active += by
	} else {
		t.Reserved += by
	}
}

// compact rewrites every node of a tree that was filled in order: its nodes are half full, and a
// copied node has no spare room.
func (m *mailmap) compact() {
	m.tree = m.tree.Copy()
	m.tree.ScanMut(func(item) bool { return true })
}

// ownerMark stands for the owner's name in a packed ACL. No identifier contains it.
const ownerMark = "\x01"

// packACL replaces the identifiers that are the owner's name, so that the mailboxes of all users
// share a few ACLs. It is part of the snapshot format.
func packACL(acl mbox.ACL, n mbox.Name) (string, bool) {
	owner := ownerOf(n)
	if owner == "" || strings.Contains(string(acl), ownerMark) {
		return string(acl), false
	}
	packed := replaceIdentifier(string(acl), owner, ownerMark)
	return packed, packed != string(acl)
}

func unpackACL(s shape, n mbox.Name) mbox.ACL {
	if !s.packed {
		return mbox.ACL(s.acl)
	}
	return mbox.ACL(replaceIdentifier(s.acl, ownerMark, ownerOf(n)))
}

// replaceIdentifier replaces whole fields at the identifiers' places, also those of negative rights.
func replaceIdentifier(acl, from, to string) string {
	if !strings.Contains(acl, from) {
		return acl
	}
	var b strings.Builder
	b.Grow(len(acl) + len(to))
	for identifier := true; acl != ""; identifier = !identifier {
		field, rest, tab := strings.Cut(acl, "\t")
		acl = rest
		if identifier {
			if name, negative := strings.CutPrefix(field, "-"); negative && name == from {
				b.WriteByte('-')
				field = to
			} else if field == from {
				field = to
			}
		}
		b.WriteString(field)
		if tab {
			b.WriteByte('\t')
		}
	}
	return b.String()
}

// ownerOf guesses the login name of the owner of a mailbox below "user.", also of a deleted one
// ("DELETED.user.x.y"); "" if there is none.
func ownerOf(n mbox.Name) string {
	domain, local := n.Split()
	s := string(local)
	rest, ok := strings.CutPrefix(s, "user.")
	if !ok {
		_, after, _ := strings.Cut(s, ".")
		if rest, ok = strings.CutPrefix(after, "user."); !ok {
			return ""
		}
	}
	owner, _, _ := strings.Cut(rest, ".")
	if strings.Contains(owner, "\t") || strings.Contains(domain, "\t") {
		return ""
	}
	owner = strings.ReplaceAll(owner, "^", ".")
	if domain != "" && owner != "" {
		owner += "@" + domain
	}
	return owner
}
