package cyrussync

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	// A listing is reused for listingReuse times as long as it took, so listing takes a fixed share of a drain's time.
	listingReuse, maxListingAge = 100, 15 * time.Minute
	// maxUnmapped bounds a listing's memory. A backend with more such mailboxes is listed for each user.
	maxUnmapped = 100_000
	// sentinelLimit ends the wait for a connection that a reboot has dropped without a reset.
	sentinelLimit = 5 * time.Second
)

// Map is what an Index needs of the mailbox map.
type Map interface {
	// Large reports whether a backend has so many mailboxes that listing it for each user is slow.
	Large(mbox.Server) bool
	// Names returns the names that move under a root.
	Names(root mbox.Name) []mbox.Name
	// Place returns the root under which a name moves, and the backend that has it, if any.
	Place(mbox.Name) (root mbox.Name, at mbox.Server)
	// Active returns the backend of a replica, and any other server itself.
	Active(mbox.Server) mbox.Server
	// Applied returns the map's log index.
	Applied() uint64
	// Written returns a backend's records that have been written after a log index, except those in a switch.
	Written(ctx context.Context, at mbox.Server, after uint64) ([]mbox.Entry, error)
}

// Index finds a user's folders on a large backend without listing it each time. An administrator's LIST reads all mailboxes
// whatever its pattern (Cyrus: mboxlist.c, mboxlist_do_find), so a drain would cost the square of the backend's size.
//
// It combines the map with a recent listing, which has what the map lacks. That gives only names: their states are always read
// from the backend. It misses a folder that has been created without a record, or has lost its record, since the listing. So a
// deletion needs more than its names. It is safe for concurrent use.
type Index struct {
	Map    Map
	Dialer Dialer

	mu       sync.Mutex
	backends map[mbox.Server]*indexed
}

type indexed struct {
	mu     sync.Mutex // held while listing, so that workers share the result
	latest *listing
}

// listing is what a backend had at one time.
type listing struct {
	taken   time.Time
	applied uint64 // Map.Applied before that
	address string
	// sentinel is an idle connection from before the listing. A backend that was away may have been restored, and even the shortest
	// restart ends its sessions (Cyrus: master/master.c, begin_shutdown).
	sentinel *cyrusadmin.Client
	unmapped map[mbox.Name][]mbox.Name // by root; nil if there are too many
	seed     maphash.Seed
	ids      []hashedID // sorted

	mu      sync.Mutex
	written map[mbox.Entry]string // the IDs of newer records, as far as they have been read
}

type hashedID struct {
	id, name uint64
	validity uint32
}

func compareID(h hashedID, id uint64) int { return cmp.Compare(h.id, id) }

// recent returns a listing that began after since, or nil if the backend should be listed for each user. x may be nil.
func (x *Index) recent(ctx context.Context, c *cyrusadmin.Client, since time.Time) (*listing, error) {
	if x == nil || !c.HasIDs() || !x.Map.Large(x.Map.Active(server(c))) {
		return nil, nil
	}
	b := x.backend(server(c))
	b.mu.Lock()
	defer b.mu.Unlock()

	if l := b.latest; l != nil && (l.taken.Before(since) || l.address != address(c) || !l.uninterrupted(ctx)) {
		b.drop()
	}
	if b.latest == nil {
		sentinel, err := x.Dialer.Dial(ctx, server(c))
		if err != nil {
			return nil, err
		}
		l, err := x.list(ctx, c)
		if err != nil {
			sentinel.Close()
			return nil, err
		}
		l.sentinel, b.latest = sentinel, l
		time.AfterFunc(min(listingReuse*time.Since(l.taken), maxListingAge), func() { b.expire(l) })
	}
	if b.latest.unmapped == nil {
		return nil, nil
	}
	return b.latest, nil
}

func (b *indexed) expire(l *listing) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.latest == l {
		b.drop()
	}
}

// drop forgets the latest listing. The caller holds mu.
func (b *indexed) drop() {
	b.latest.sentinel.Close()
	b.latest = nil
}

// uninterrupted reports whether the backend has been running since the listing. The caller holds indexed.mu.
func (l *listing) uninterrupted(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sentinelLimit) // other moves need the connection too
	defer cancel()
	_, err := l.sentinel.Conn().RunContext(ctx, "NOOP")
	return err == nil
}

// ListAhead starts the listings that a user's move will need, each on a connection of its own. They then overlap each other and
// the wait of a Probe. stop cancels those that are still running.
func (p *Pair) ListAhead(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var listings sync.WaitGroup
	x, dialer := p.Index, p.Dialer
	for _, name := range []mbox.Server{server(p.Source), server(p.Target)} {
		if x == nil || !x.Map.Large(name) || x.backend(name).hasListing() {
			continue
		}
		listings.Go(func() {
			if c, err := dialer.Dial(ctx, name); err == nil {
				defer c.Close()
				_, _ = x.recent(ctx, c, time.Time{}) // after an error the move lists by itself, and reports why that fails
			}
		})
	}
	return func() { cancel(); listings.Wait() }
}

// hasListing also counts one that another move is taking.
func (b *indexed) hasListing() bool {
	if !b.mu.TryLock() {
		return true
	}
	defer b.mu.Unlock()
	return b.latest != nil
}

// used reports whether a listing of the backend has ever been shared.
func (x *Index) used(name mbox.Server) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.backends[name] != nil
}

func (x *Index) backend(name mbox.Server) *indexed {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.backends == nil {
		x.backends = map[mbox.Server]*indexed{}
	}
	if x.backends[name] == nil {
		x.backends[name] = new(indexed)
	}
	return x.backends[name]
}

func (x *Index) list(ctx context.Context, c *cyrusadmin.Client) (*listing, error) {
	naming, err := c.Naming(ctx)
	if err != nil {
		return nil, err
	}
	l := &listing{taken: time.Now(), applied: x.Map.Applied(), address: address(c), unmapped: map[mbox.Name][]mbox.Name{}, seed: maphash.MakeSeed(),
		written: map[mbox.Entry]string{}}
	unmapped, active := 0, x.Map.Active(server(c))
	err = c.IDsAndValidity(ctx, func(ext mbox.Extern, id string, validity uint32) {
		l.ids = append(l.ids, hashedID{maphash.String(l.seed, id), maphash.String(l.seed, string(ext)), validity})
		names := naming.Internal(ext)
		if slices.ContainsFunc(names, func(n mbox.Name) bool { _, at := x.Map.Place(n); return at == active }) {
			return
		}
		if unmapped++; unmapped > maxUnmapped {
			l.unmapped = nil
			return
		}
		for _, name := range names {
			root, _ := x.Map.Place(name)
			l.unmapped[root] = append(l.unmapped[root], name)
		}
	})
	slices.SortFunc(l.ids, func(a, b hashedID) int { return compareID(a, b.id) })
	return l, err
}

// folders is Client.Folders. known has the names that the caller may have created since a listing.
func (x *Index) folders(ctx context.Context, c *cyrusadmin.Client, root mbox.Name, since time.Time, known []mbox.Name) ([]cyrusadmin.Folder, error) {
	if !root.IsInbox() {
		return c.Folders(ctx, root)
	}
	l, err := x.recent(ctx, c, since)
	if err != nil {
		return nil, err
	} else if l == nil {
		return c.Folders(ctx, root)
	}
	return c.FoldersAmong(ctx, root, slices.Concat(x.Map.Names(root), l.unmapped[root], known))
}
