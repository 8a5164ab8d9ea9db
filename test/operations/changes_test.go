//go:build cyrus || sim

package operations

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// objects are those of a site. Clients add to them concurrently.
type objects struct {
	mu     sync.Mutex
	serial int
	byKind map[string]int
	all    []*object
}

// newObject plans changes for a user on a backend. Successive objects of a kind stop after different ones, so that each
// but the first is sometimes the last.
func (s *site) newObject(kind, user, peer, home string) *object {
	s.objects.mu.Lock()
	defer s.objects.mu.Unlock()
	if s.objects.byKind == nil {
		s.objects.byKind = map[string]int{}
	}

	s.objects.serial++
	o := &object{site: s, kind: kind, name: fmt.Sprint("x", s.objects.serial), user: user, peer: peer, home: home}
	objectKinds[kind](o)

	omitted := s.objects.byKind[kind+user] % (len(o.plan) - 1)
	s.objects.byKind[kind+user]++
	o.plan = o.plan[:len(o.plan)-omitted]
	s.objects.all = append(s.objects.all, o)
	return o
}

// finished reports whether all changes have been made, or one has failed.
func (o *object) finished() bool { return o.unknown != nil || len(o.acknowledged) == len(o.plan) }

func (o *object) changeNext(c *client) error {
	next := o.plan[len(o.acknowledged)]
	err := next.do(c)
	o.record(next.change, err == nil)
	return err
}

// checkObjects fails unless each object is in a state that the responses allow. No change may be under way. clientFor says where
// a user's data is read. Reading may fail until patience ends.
func (s *site) checkObjects(list []*object, clientFor func(user string) *client, patience time.Duration) {
	var lost []string
	kinds := map[string]int{}
	deadline := time.Now().Add(patience)
	for _, o := range list {
		if len(o.acknowledged) == 0 {
			continue
		}

		var state string
		var err error
		await(time.Until(deadline), func() bool {
			state, err = o.read(clientFor(o.user))
			return err == nil // a client must never get the old state
		})
		if err != nil {
			state = "unreadable: " + err.Error()
		}
		if c := o.lost(state); c != nil {
			kinds[c.kind]++
			lost = append(lost, fmt.Sprintf("%s of %s is %q: %s", o.name, o.user, state, &o.progress))
		}
	}

	if len(lost) > 0 {
		fail(undone, fmt.Sprintf("by kind: %v\n%s", kinds, strings.Join(lost[:min(len(lost), 30)], "\n")))
	}
}

// acknowledgedByKind counts the changes.
func acknowledgedByKind(list []*object) map[string]int {
	counts := map[string]int{}
	for _, o := range list {
		for _, c := range o.acknowledged {
			counts[c.kind]++
		}
	}
	return counts
}

// The rest of this file is for scripts.

// changingUsers returns those of a synchronous pair who can work. The model of Cyrus lacks most kinds of change.
func (s *site) changingUsers(n *server) (users []string) {
	if !s.realCyrus || !s.config.synchronous() || !n.up() || len(s.blocked()) > 0 || !s.pairOf(n).synchronous() {
		return nil
	}

	records := s.records()
	for _, p := range s.everyone() {
		if p.name != sharedRoot && !s.locked[p.name] && records[s.internalName(p.name)] == (record{"active", n.Server}) {
			users = append(users, p.name)
		}
	}
	return users
}

// beginChanges creates an object of each kind, and leaves its last change to endChanges.
func (s *site) beginChanges(n *server) {
	users := s.changingUsers(n)
	if len(users) == 0 {
		return
	}

	var list []*object
	for _, kind := range scriptedKinds {
		if kind != "seen-by-other" || len(users) > 1 {
			list = append(list, s.newObject(kind, users[0], users[len(users)-1], n.Server))
		}
	}
	s.advance(list, 1)
}

// endChanges finishes a backend's objects of one kind, or "all". One kind alone shows whether that waits for the replica.
func (s *site) endChanges(n *server, kind string) {
	users := s.changingUsers(n)
	s.advance(slices.DeleteFunc(slices.Clone(s.objects.all), func(o *object) bool {
		return o.finished() || o.home != n.Server || kind != "all" && o.kind != kind || !slices.Contains(users, o.user) || !slices.Contains(users, o.peer)
	}), 0)
}

// advance changes each object until a number of its changes are left.
func (s *site) advance(list []*object, left int) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*stepLimit)
	defer cancel()
	c := s.clientAt(ctx, s.working(frontends))

	for _, o := range list {
		for ctx.Err() == nil && !o.finished() && len(o.plan)-len(o.acknowledged) > left {
			if err := o.changeNext(c); err != nil {
				s.note(fmt.Sprintf("%s of %s: %.200s", o.kind, o.name, err))
			}
		}
	}
}

// reviewObjects forgets all objects at a step that can take them from their user or pair.
func (s *site) reviewObjects(st step) {
	if slices.Contains([]string{"delete-user", "rename-user", "restore-map", "discard", "replica-remove", "replica-release", "remove-and-add"}, st[0]) {
		s.objects.all = nil
	}
}

// forgetObjects is for a backend whose changes may be lost without a fault of the cluster.
func (s *site) forgetObjects(n *server) {
	s.objects.all = slices.DeleteFunc(s.objects.all, func(o *object) bool { return o.home == n.Server })
}

// checkSuccessor reads a backend's objects through a frontend, after a safe failover or a switchover. They then count as the successor's.
func (s *site) checkSuccessor(n, successor *server) {
	defer s.forgetObjects(n)
	if s.mapRestored || n.servedOldData || len(s.blocked()) > 0 || s.faults[successor.Name] != nil {
		return
	}

	served := func(user string) bool { return s.people[user] != nil && !s.locked[user] && s.home(user) == successor }
	usable := map[string]bool{}
	for _, user := range userNames {
		usable[user] = len(s.objects.all) > 0 && served(user)
	}
	due := slices.DeleteFunc(slices.Clone(s.objects.all), func(o *object) bool { return o.home != n.Server || !usable[o.user] || !usable[o.peer] })
	if len(due) == 0 {
		return
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	c := s.clientAt(ctx, s.working(frontends))
	s.checkObjects(due, func(string) *client { return c }, resumeLimit)
	s.note(fmt.Sprint(successor.Name, " shows ", acknowledgedByKind(due)))
	for _, o := range due {
		o.home = successor.Server
	}
}
