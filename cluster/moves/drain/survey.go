package drain

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/backends/capacity"
	"murder/cluster/moves/balance"
	"murder/cluster/moves/move"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/internal/brake"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
	"murder/internal/placement"
)

var callPolicy = service.Method[service.None, []policy]{Name: "drain-policy", Access: service.Coordinators, NotToAgents: true}

const (
	probeUsers = "user." + cyrussync.ProbePrefix // package move creates and deletes these to test a route
	restFor    = 7 * 24 * time.Hour              // before a user is moved again for balance
)

// policy is what a frontend's configuration says about placement. Coordinators need not have these keys.
type policy = placement.Snapshot

func (s *Service) localPolicy() []policy {
	c := s.cfg.Placement()
	if c == nil {
		return nil
	}
	return []policy{c.Snapshot(s.cfg.Backends.Names(backends.InUse))}
}

// site is what is known while one plan is made.
type site struct {
	move.Planning
	query   Query
	now     time.Time
	policy  policy
	source  mbox.Server   // of a drain
	targets []mbox.Server // if the operator has named them
	servers []mbox.Server // that take part
	input   balance.Site
	strays  []mbox.Entry
	disks   map[mbox.Server]uint64
	notes   []string
}

func (s *site) note(format string, args ...any) {
	s.notes = append(s.notes, fmt.Sprintf(format, args...))
}

// newSite checks a query, and chooses the backends that take part. It contacts none of them.
func (s *Service) newSite(ctx context.Context, q Query) (*site, error) {
	planning, err := s.cfg.Mover.Planning(ctx, q.Options)
	if err != nil {
		return nil, err
	}
	st := &site{Planning: planning, query: q, now: s.host.Now(), policy: policy{Weights: map[mbox.Server]int{}}}
	policies := service.Survey(ctx, s.host, callPolicy, nil)
	if len(policies.Items) == 0 && len(policies.Missing) > 0 {
		st.note("no frontend has responded, so the plan ignores imap.place and imap.place_on")
	}
	for _, p := range slices.Backward(policies.Items) { // if frontends differ, the first one counts
		st.policy.Rules, st.policy.Servers, st.policy.Drained = p.Rules, p.Servers, append(st.policy.Drained, p.Drained...)
		maps.Copy(st.policy.Weights, p.Weights)
	}
	if err := st.readNames(); err != nil {
		return nil, err
	}
	all := slices.Concat(s.cfg.Backends.Names(backends.InUse), slices.Collect(maps.Keys(st.policy.Weights)), st.targets)
	if q.Goal == Drain && st.targets != nil {
		all = slices.Clone(st.targets)
	}
	slices.Sort(all)
	for _, server := range slices.Compact(all) {
		switch why := st.closed(server); {
		case server == st.source:
		case why == "":
			st.servers = append(st.servers, server)
		case slices.Contains(st.targets, server):
			return nil, outcome.Refuse("%s cannot receive users: %s", server, why)
		case q.Goal != Drain && why == whyDrained:
			st.servers = append(st.servers, server)
		default:
			st.note("%s is left out: %s", server, why)
		}
	}
	for _, server := range st.servers {
		if st.avoids(server) {
			st.note("%s receives no users: it or its replica is nearly full; see murderctl doctor", server)
		}
	}
	if st.source != "" {
		st.servers = append(st.servers, st.source)
	}
	st.input.ByCount, st.input.Placement.Rules = q.ByCount, st.policy.Rules
	if st.targets == nil {
		st.input.Placement.Servers = st.policy.Servers
	}
	st.input.Items, st.strays = balance.Scan(st.View, st.Namespace)
	st.input.Items = slices.DeleteFunc(st.input.Items, func(it balance.Item) bool { return strings.HasPrefix(string(it.Name), probeUsers) })
	return st, nil
}

// readNames sets the source and the targets that the query names.
func (s *site) readNames() error {
	q, typed := s.query, s.query.To
	switch {
	case q.Goal == Drain, q.Goal == Fill && len(typed) == 0:
		typed = append([]string{q.Server}, typed...)
	case q.Goal != Rebalance || q.Server != "" || len(typed) > 0:
		return outcome.Refuse("the goal must be drain with a server and optional targets, fill with a server, or rebalance")
	}
	for i, name := range typed {
		server := s.View.CurrentName(mbox.Server(strings.TrimSpace(name)))
		if !slices.Contains(s.Backends, server) { // host names ignore case
			j := slices.IndexFunc(s.Backends, func(b mbox.Server) bool { return strings.EqualFold(string(b), string(server)) })
			if j < 0 {
				return outcome.Refuse("%.80q is not a registered backend: see murderctl backend list and murderctl backend add", name)
			}
			server = s.Backends[j]
		}
		switch {
		case s.View.Standby(server):
			return outcome.Refuse("%s is a replica, or fenced: users cannot be moved from or to it", server)
		case i == 0 && q.Goal == Drain:
			s.source = server
		case server == s.source:
			return outcome.Refuse("%s cannot be both the source and a target", server)
		default:
			s.targets = append(s.targets, server)
		}
	}
	return nil
}

const whyDrained = "it is drained; murderctl backend uncordon BACKEND ends that"

// closed says why a backend cannot receive users, or "".
func (s *site) closed(server mbox.Server) string {
	switch b, _ := s.View.Backend(server); {
	case !slices.Contains(s.Backends, server):
		return "it is not registered; see murderctl backend add"
	case s.View.Standby(server):
		return "it is a replica, or fenced"
	case b.Pending:
		return "it has not passed its first check; see murderctl backend status " + admin.ShellWord(server)
	case brake.Engaged(s.View, server):
		return "it lacks many of its mailboxes; see murderctl doctor"
	case b.Drain || slices.Contains(s.policy.Drained, server):
		return whyDrained
	}
	return ""
}

// avoids covers what the plan does not measure: inodes, single partitions and the replica. A named target is the operator's choice.
func (s *site) avoids(server mbox.Server) bool {
	return s.targets == nil && capacity.NearlyFull(s.View, server)
}

// survey reads the sizes from all backends at once. One that fails is left out, unless the query names it.
func (s *site) survey(ctx context.Context) error {
	found, errs := make([]balance.Backend, len(s.servers)), make([]error, len(s.servers))
	var wg sync.WaitGroup
	for i, server := range s.servers {
		wg.Go(func() { found[i], errs[i] = s.measure(ctx, server) })
	}
	wg.Wait()
	s.disks = map[mbox.Server]uint64{}
	byDisk := !s.query.ByCount
	for i, server := range s.servers {
		switch {
		case errs[i] == nil:
			s.input.Backends, s.disks[server] = append(s.input.Backends, found[i]), uint64(found[i].Capacity)
			if found[i].Capacity == 0 {
				byDisk = false
				s.note("%s does not report its disk space: the plan goes by weights, and assumes that there is enough", server)
			}
		case ctx.Err() != nil || server == s.source || slices.Contains(s.targets, server):
			return outcome.Refuse("reading the sizes: %v", errs[i])
		default:
			s.note("%s is left out: %v", server, errs[i])
		}
	}
	if len(s.input.Backends) < 2 || !slices.ContainsFunc(s.input.Backends, func(b balance.Backend) bool { return b.Target }) {
		return outcome.Refuse("%s", strings.Join(append([]string{"a plan needs two backends, of which one can receive users"}, s.notes...), "; "))
	}
	for i := range s.input.Backends {
		if b := &s.input.Backends[i]; !byDisk {
			registered, _ := s.View.Backend(b.Server)
			b.Capacity = float64(max(cmp.Or(s.policy.Weights[b.Server], int(registered.Weight)), 1))
		}
	}
	s.markMoves()
	return nil
}

// measure sets the sizes of a backend's items. The result's Capacity is the size of its disks, or 0.
func (s *site) measure(ctx context.Context, server mbox.Server) (balance.Backend, error) {
	b := balance.Backend{Server: server, Free: math.Inf(1), Drained: s.closed(server) != ""}
	b.Target = !b.Drained && !s.avoids(server) && (s.targets == nil || slices.Contains(s.targets, server))
	c, err := s.Dial(ctx, server)
	if err != nil {
		return b, err
	}
	defer c.Close()
	version, err := c.Version(ctx)
	if err != nil {
		return b, fmt.Errorf("%s: %w", server, err)
	}
	b.Release = version[0]*1000 + version[1] // patch releases share their file formats
	var items []*balance.Item
	var groups [][]mbox.Name
	for i := range s.input.Items {
		if it := &s.input.Items[i]; it.Server == server {
			items, groups = append(items, it), append(groups, it.Mailboxes)
		}
	}
	sizes, err := c.Usage(ctx, groups)
	if err != nil {
		return b, fmt.Errorf("%s: %w", server, err)
	}
	for i, it := range items {
		it.Size = sizes[i]
	}
	if space, err := c.FreeSpace(ctx); err == nil && space.Total > 0 { // last, because it closes the connection
		b.Capacity, b.Free = space.Total*1024, space.Free*1024
	}
	return b, nil
}

// markMoves marks what cannot be moved. What another plan will move counts as being at its target already.
func (s *site) markMoves() {
	moved, underway := move.LastMoved(s.View), 0
	for i := range s.input.Items {
		it := &s.input.Items[i]
		it.Recent = s.now.Sub(moved[it.Name]) < restFor
		if err := s.Check(move.Request{Name: it.Name, From: it.Server}); err != nil {
			it.Busy = err.Error()
		}
		if to, ok := s.HeadedFor(it.Name); ok && to != it.Server {
			it.Server = to
			underway++
			if j := slices.IndexFunc(s.input.Backends, func(b balance.Backend) bool { return b.Server == to }); j >= 0 {
				s.input.Backends[j].Free -= float64(it.Size)
			}
		}
	}
	if underway > 0 {
		s.note("moves of other plans that are counted as done: %d; see murderctl move status", underway)
	}
}
