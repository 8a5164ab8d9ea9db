package status

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/admin"
	"murder/cluster/members/membership"
	"murder/cluster/peer/gossip"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
	"murder/fsm"
)

// askLimit is how long a member may take to say how it is.
const askLimit = time.Second

// Source is where a member of the cluster learns how the others are.
type Source struct {
	Own     func() admin.NodeStatus // what it says about itself
	Map     *fsm.View
	Servers []raft.Server
	Links   *transport.LinkSet
	Rules   membership.Rules
	Gossip  *gossip.Gossip           // nil if there is none
	Flagged func(node string) string // which promise a voter has broken, "" for none
	// OnlyCoordinators leaves out all other members.
	OnlyCoordinators bool
}

// Of asks every member how it is and completes what a node knows by itself: its id, the cluster's, who leads, and why the
// others do not want it. Members that do not answer within a second are reported with the reason.
func Of(ctx context.Context, s admin.Status, from Source) admin.Status {
	s.Version = from.Map.ClusterVersion()
	s.Nodes = from.askEverybody(ctx, s.Node)
	o := membership.OutlookOf(from.Map)
	s.VersionPossible, s.VersionBlockedBy, s.VersionRaisedAt = o.Possible, o.Blockers(), o.RaisedAt(from.Map, from.Rules.FinalizeAfter)
	if o.Version < fsm.Version7 && o.Possible >= fsm.Version7 {
		for _, server := range from.Map.Inherited() {
			s.VersionInherits = append(s.VersionInherits, string(server))
		}
	}
	for backend := range from.Map.Replicas {
		if o.Version < fsm.Version8 && o.Possible >= fsm.Version8 && from.Map.SyncPending(backend) {
			s.VersionProtects = append(s.VersionProtects, string(backend))
		}
	}
	count(&s)
	s.Zones, s.Unzoned = zonesOf(s, placedBackends(from.Map))
	if s.Problem == "" {
		s.Problem = problem(s)
	}
	return s
}

// count says how many voters there are, how many answer, and how far each copy is behind.
func count(s *admin.Status) {
	var furthest uint64
	// A frontend or agent could make all other nodes appear to be behind.
	witnesses := slices.DeleteFunc(slices.Clone(s.Nodes), func(m admin.NodeStatus) bool {
		return m.Role != "coordinator" || m.Error != ""
	})
	if s.Leader == "" || len(witnesses) == 0 { // before a recovery, it matters which learner is ahead
		witnesses = s.Nodes
	}
	for _, m := range witnesses {
		furthest = max(furthest, m.AppliedIndex)
	}
	for i := range s.Nodes {
		m := &s.Nodes[i]
		if m.Error == "" {
			m.Lag = furthest - min(furthest, m.AppliedIndex)
		}
		for _, leader := range witnesses {
			m.StalledSeconds = max(m.StalledSeconds, leader.StalledPeers[m.ID])
		}
		if m.Suffrage == voter {
			s.Voters++
			if m.Error == "" {
				s.VotersUp++
			}
		}
	}
	s.Quorum = s.Voters/2 + 1
}

// askEverybody returns all members, by id.
func (from Source) askEverybody(ctx context.Context, self string) []admin.NodeStatus {
	list := from.members()
	if from.OnlyCoordinators {
		list = slices.DeleteFunc(list, func(m admin.NodeStatus) bool { return m.Role != "coordinator" && m.Suffrage != voter })
	}
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	var wg sync.WaitGroup
	for i := range list {
		wg.Go(func() { from.ask(ctx, self, &list[i]) })
	}
	wg.Wait()
	compareClocks(list)
	for i := range list {
		m := &list[i]
		m.AwaitsVote = membership.AwaitsVote(m.ID, from.Servers, from.Map, from.Rules.Voters, func(rec fsm.Node) bool {
			return slices.ContainsFunc(list, func(m admin.NodeStatus) bool { return m.ID == rec.ID && m.Error == "" })
		})
		if what := from.Flagged(m.ID); what != "" {
			m.Refused = what
		}
	}
	return list
}

const (
	voter   = "voter"
	learner = "learner"
)

// members are all that the registry or raft's configuration names.
func (from Source) members() []admin.NodeStatus {
	members := make(map[string]admin.NodeStatus)
	for rec := range from.Map.Nodes {
		members[rec.ID] = admin.NodeStatus{
			ID: rec.ID, Role: rec.Role.String(), Address: rec.Address, Services: rec.Services, State: rec.State.String(),
			Zone: rec.Zone(), Suffrage: "none", Version: rec.BinaryVersion, MinCluster: rec.MinCluster, MaxCluster: rec.MaxCluster,
		}
	}
	for _, s := range from.Servers {
		m := members[string(s.ID)]
		m.ID = string(s.ID)
		if m.Address == "" {
			m.Address = string(s.Address)
		}
		m.Suffrage = learner
		if s.Suffrage == raft.Voter {
			m.Suffrage = voter
		}
		members[m.ID] = m
	}
	list := make([]admin.NodeStatus, 0, len(members))
	for _, m := range members {
		if from.Gossip != nil {
			m.Gossip = from.Gossip.State(m.ID)
		}
		list = append(list, m)
	}
	sort.Slice(list, func(i, j int) bool { return list[i].ID < list[j].ID })
	return list
}

// ask fills in what a member says about itself.
func (from Source) ask(ctx context.Context, self string, m *admin.NodeStatus) {
	var own admin.NodeStatus
	asked := time.Now()
	if m.ID == self {
		own = from.Own()
	} else {
		l, err := from.Links.Get(ctx, m.ID, m.Address)
		if asked = time.Now(); err == nil {
			own, err = service.CallStatus.OnLink(ctx, l, struct{}{})
		}
		if err == nil && m.Role != "coordinator" {
			own, err = fitReport(own)
		}
		if err != nil {
			m.Error = fmt.Sprintf("%.2000s", err) // the member may have chosen the text
			if errors.Is(err, identity.ErrStranger) {
				m.Refused = m.Error
			}
			if errors.Is(err, identity.ErrOtherCluster) || errors.Is(err, identity.ErrStranger) { // with the same ID, only the CA differs
				m.ErrorCode = admin.CodeOtherCluster
			}
			return
		}
	}
	own.ClockAheadMS = clockAhead(own, asked, time.Now())
	for _, s := range from.Servers {
		if string(s.ID) == m.ID && string(s.Address) != own.Address {
			own.MovedFrom = string(s.Address)
		}
	}
	own.ID, own.Role, own.Address, own.Services = m.ID, m.Role, m.Address, m.Services
	own.Suffrage, own.State, own.Gossip = m.Suffrage, m.State, m.Gossip
	*m = own
}
