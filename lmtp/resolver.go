package lmtp

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/locate"
	"murder/internal/mbox"
)

// Status says what is known about a recipient.
type Status uint8

const (
	Found     Status = iota
	Unknown          // there is no such mailbox
	NoPost           // a shared mailbox that the sender may see but not post to
	Moving           // reserved or being moved
	Unsure           // the map could not be asked
	NotSynced        // this node has no complete map yet
	Loop             // the map says that the mailbox is on this very frontend
	Disputed         // not found, but another node maps addresses differently
)

func (s Status) String() string {
	return [...]string{"found", "unknown", "no-post", "moving", "unsure", "not-synced", "loop", "disputed"}[s]
}

// Route is where mail for an address goes.
type Route struct {
	Status Status
	Target
	Path   string      // the address for the backend
	Server mbox.Server // for Found, Moving and Loop
	State  mbox.State
	Index  uint64 // of the copy that was looked at
	Fresh  bool   // a barrier has been passed: nothing committed before the call is missing
	// Instead means that the mailbox itself is not in the map and something else stands in for it:
	// the catch-all, a parent found by fuzzy matching, a backend that creates mailboxes.
	Instead bool
	// ByGroup means that the right to post depends on the sender's groups, so the backend decides.
	ByGroup bool
	// Held means that the status is Moving because a move is switching the mailbox to its target.
	Held bool
	// Switching means the same for a failover. Only ResolveForQueue sets it.
	Switching bool
	acl       mbox.ACL // if ByGroup
	changed   uint64   // the index of the record
	fenced    bool     // the status is Unsure because of a failover
}

// ResolverConfig says how addresses are looked up.
type ResolverConfig struct {
	Directory Directory // required
	Mapping   Mapping
	// Contradicted reports whether another node has a different Mapping; nil for never.
	Contradicted func() bool
	// Suspended returns an error while the map must not be used, which defers all mail. It may be nil.
	Suspended func() error
	// Self are the names under which backends or the map might call this frontend.
	Self []mbox.Server
	// UnknownUsers is the backend that creates mailboxes when mail arrives for users without one;
	// "" for none. Cyrus: autocreate_post there.
	UnknownUsers mbox.Server
	Metrics      prometheus.Registerer // nil for none
}

// Resolver finds the backends of addresses. It is safe for concurrent use.
type Resolver struct {
	cfg     ResolverConfig
	locator locate.Locator
}

// barrierLimit is how long a lookup waits for the map.
const barrierLimit = 2 * time.Second

// NewResolver returns a resolver.
func NewResolver(cfg ResolverConfig) (*Resolver, error) {
	if cfg.Directory == nil {
		return nil, errors.New("lmtp: no directory")
	}
	limiter := locate.NewLimiter(cfg.Directory, barrierLimit, newBarrierMetrics(cfg.Metrics).observe)
	return &Resolver{cfg: cfg, locator: locate.Locator{Directory: cfg.Directory, Timeout: barrierLimit, Limiter: limiter}}, nil
}

// Synced reports whether there is a map to look at.
func (r *Resolver) Synced() bool { return r.cfg.Directory.Synced() }

// unusable reports whether no address can be looked up, and the status that all of them then have.
func (r *Resolver) unusable() (Status, bool) {
	if r.cfg.Suspended != nil && r.cfg.Suspended() != nil {
		return Unsure, true
	}
	return NotSynced, !r.Synced()
}

// Contradicted reports whether the mapping may be wrong. An address that is not found must then neither bounce nor go to a
// fallback mailbox.
func (r *Resolver) Contradicted() bool { return r.cfg.Contradicted != nil && r.cfg.Contradicted() }

// Resolve finds the backend of an address. poster is the user in whose name shared mailboxes are
// posted to, "" for anyone. An active mailbox is answered from the local copy at once; every other
// answer waits for one read barrier, for at most 2 s. During a failover it also waits for the mailbox to switch.
func (r *Resolver) Resolve(ctx context.Context, a Address, poster mbox.UserID) Route {
	return r.resolve(ctx, a, poster, false)
}

// ResolveFresh is Resolve with the barrier first.
func (r *Resolver) ResolveFresh(ctx context.Context, a Address, poster mbox.UserID) Route {
	return r.resolve(ctx, a, poster, true)
}

// ResolveForQueue is Resolve for an MTA that delivers later. It does not wait for a running failover: a mailbox that is about to
// switch is Moving and Switching.
func (r *Resolver) ResolveForQueue(ctx context.Context, a Address) Route {
	route := r.lookUp(ctx, a, "", false)
	failover, ok := r.cfg.Directory.(locate.Expediter)
	if !ok || !route.fenced {
		return route
	}

	if route.Switching = failover.Expedite(route.Name); !route.Switching {
		return r.lookUp(ctx, a, "", false) // it may just have switched
	}
	route.Status = Moving
	return route
}

// Peek answers from the local copy alone, and says whether that is as good as Resolve's answer.
func (r *Resolver) Peek(a Address, poster mbox.UserID) (route Route, sure bool) {
	if status, unusable := r.unusable(); unusable {
		return Route{Status: status, Path: a.Path}, true
	}
	t, ok := r.cfg.Mapping.Target(a)
	route = r.look(r.cfg.Directory.View(), a, t, ok, poster)
	return route, route.sure()
}

// sure reports whether an answer needs no barrier.
func (route Route) sure() bool {
	return route.Status == Found && !route.Instead || route.Status == Loop
}

// await returns a recipient's route after the hold on its mailbox has ended, or unchanged if that takes too long.
func (r *Resolver) await(ctx context.Context, route Route, a Address, poster mbox.UserID) Route {
	if route.Held && r.locator.AwaitRelease(ctx, route.Name, locate.DeliveryWait) {
		return r.resolve(ctx, a, poster, route.Fresh)
	}
	return route
}

func (r *Resolver) resolve(ctx context.Context, a Address, poster mbox.UserID, fresh bool) Route {
	route := r.lookUp(ctx, a, poster, fresh)
	if route.fenced && r.locator.AwaitFailover(ctx, route.Name) {
		return r.lookUp(ctx, a, poster, fresh)
	}
	return route
}

func (r *Resolver) lookUp(ctx context.Context, a Address, poster mbox.UserID, fresh bool) Route {
	if status, unusable := r.unusable(); unusable {
		return Route{Status: status, Path: a.Path}
	}
	t, ok := r.cfg.Mapping.Target(a)
	if !ok && r.cfg.Mapping.Catchall == "" {
		// No mailbox can have this name, so a barrier would change nothing.
		route := r.look(r.cfg.Directory.View(), a, t, ok, poster)
		route.Fresh = true
		return route
	}
	var route Route
	confirmed := false
	err := r.locator.Read(ctx, func(v mbox.View) bool {
		route = r.look(v, a, t, ok, poster)
		route.Fresh, confirmed = confirmed, true // a second call follows the barrier
		return !fresh && route.sure() || route.Held
	})
	if err != nil {
		return Route{Status: Unsure, Target: t, Path: a.Path}
	}
	return route
}

// look consults the local copy: the mailbox itself, then what stands in for unknown ones.
func (r *Resolver) look(v mbox.View, a Address, t Target, ok bool, poster mbox.UserID) Route {
	route := Route{Status: Unknown, Target: t, Path: strings.TrimSuffix(a.Path, a.domain) + r.cfg.Mapping.domain(a), Index: v.Index()}
	if ok {
		r.find(v, &route, a, poster)
	}
	if ok && route.Status == Unknown && locate.Unconfirmed(v, route.Name) {
		route.Status = Unsure
	}
	if (route.Status == Unknown || route.Status == NoPost || route.Instead) && r.Contradicted() {
		route.Status, route.Instead = Disputed, false
	}
	if route.Status != Unknown {
		return route
	}
	if catchall := r.cfg.Mapping.Catchall; catchall != "" {
		name := r.cfg.Mapping.Namespace.Inbox(catchall)
		if found := locate.In(v, name); found.Status != locate.NotFound {
			route.Target, route.Path, route.Instead = Target{Name: name, Folder: name, User: catchall}, string(catchall), true
			r.settle(&route, found)
			return route
		}
	}
	if ok && !t.Shared && r.cfg.UnknownUsers != "" {
		route.Status, route.Server, route.Instead = Found, locate.Active(v, r.cfg.UnknownUsers), true
		if outOfService(v, route.Server) {
			route.Status = Unsure
		}
	}
	return route
}

func (r *Resolver) find(v mbox.View, route *Route, a Address, poster mbox.UserID) {
	found := locate.In(v, route.Name)
	if found.Status == locate.NotFound && route.Shared && r.cfg.Mapping.Fuzzy {
		if e, ok := fuzzyMatch(v, route.Name, r.cfg.Mapping.addressable); ok {
			found = locate.In(v, e.Name)
			route.Instead = fuzzyForm(e.Name) != fuzzyForm(route.Name)
			route.Name, route.Folder = e.Name, e.Name
			// The backend gets the name as it is: it need not be set to match fuzzily.
			detail, _ := r.cfg.Mapping.detail(e.Name)
			route.Path = a.local + "+" + detail
			if domain := r.cfg.Mapping.domain(a); domain != "" {
				route.Path += "@" + domain
			}
		}
	}
	if found.Status == locate.NotFound {
		return
	}
	r.settle(route, found)
	if route.Shared && route.Status == Found {
		// RFC 4314 section 4: p is the right to post. Who may not even see it learns nothing.
		// Cyrus: who is not known is "anonymous".
		if !r.cfg.Mapping.Namespace.KeepCase {
			poster = mbox.UserID(strings.ToLower(string(poster))) // Cyrus: auth_newstate
		}
		rights := found.Entry.ACL.RightsOf(cmp.Or(poster, "anonymous"), nil)
		switch {
		case poster != "" && groupsDecide(found.Entry.ACL, rights.Has(mbox.Post)):
			route.ByGroup, route.acl = true, found.Entry.ACL
		case rights.Has(mbox.Post):
		case rights.Has(mbox.Lookup):
			route.Status = NoPost
		default:
			route.Status = Unknown
		}
	}
}

// groupsDecide reports whether membership in a group could reverse whether a user may post.
func groupsDecide(acl mbox.ACL, mayPost bool) bool {
	prefix := "group:"
	if mayPost {
		prefix = "-group:"
	}
	for id, rights := range acl.Entries {
		if strings.HasPrefix(id, prefix) && mbox.ParseRights(rights).Has(mbox.Post) {
			return true
		}
	}
	return false
}

func (r *Resolver) settle(route *Route, found locate.Result) {
	route.Server, route.State, route.Held = found.Server(), found.Entry.State, found.Held
	route.changed, route.fenced = found.Entry.Index, found.Status == locate.Fenced
	switch {
	case found.Status == locate.Creating, found.Status == locate.Moving:
		route.Status = Moving
	case found.Status != locate.Found:
		route.Status = Unsure
	case slices.Contains(r.cfg.Self, route.Server):
		route.Status = Loop
	default:
		route.Status = Found
	}
}

// Folder returns the status of a mailbox in the local map, without the fallback to INBOX.
func (r *Resolver) Folder(name mbox.Name) locate.Status {
	return locate.In(r.cfg.Directory.View(), name).Status
}

// InMove reports whether a mailbox is in a move that has not ended, from the moment that the move was submitted.
func (r *Resolver) InMove(name mbox.Name) bool { return locate.InMove(r.cfg.Directory.View(), name) }

// offLimits reports whether a switchover or a failover has overtaken the route to a server.
func (r *Resolver) offLimits(server mbox.Server) bool {
	return outOfService(r.cfg.Directory.View(), server)
}

func outOfService(v mbox.View, server mbox.Server) bool {
	return locate.OffLimits(v, server) || locate.IsFenced(v, server)
}
