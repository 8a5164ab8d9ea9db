package operator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
)

// c1 hangs. Unless a case changes that, be1 uses an agent, and is seen to replicate.
func TestImpactOfALostCoordinator(t *testing.T) {
	t.Parallel()
	const c1, c2, c3, agent = 0, 1, 2, 3
	login := func(at int64) map[string]time.Time { return map[string]time.Time{"be1": time.Unix(at, 0)} }
	for name, c := range map[string]struct {
		change     func(*site)
		unaffected bool
		want       string
	}{
		"all is known":              {func(*site) {}, true, "One more failure"},
		"no replicas":               {func(s *site) { s.replicated, s.Nodes[c2].ReplicatingWithout = nil, nil }, true, ""},
		"no markers since":          {func(s *site) { s.Nodes[c2].ReplicatingWithout = nil }, false, "Replication is not confirmed"},
		"no login is known":         {func(s *site) { s.Nodes[agent].BackendLogins = nil }, false, "Folder changes on be1 can stall"},
		"the agent is bypassed":     {func(s *site) { s.Nodes[c3].BackendLogins = login(3) }, false, "no agent is known for be1"},
		"the agent is new":          {func(s *site) { s.Nodes[c3].BackendLogins = login(1) }, true, ""},
		"the agent is down":         {func(s *site) { s.Nodes[agent].Error = "timeout" }, false, "replication through it stops"},
		"only the process has died": {func(s *site) { s.Nodes[c1].Error, s.Nodes[agent].BackendLogins = "connect: connection refused", nil }, true, "no agent is known"},
		"a map has stalled":         {func(s *site) { s.Nodes[c3].StalledSeconds = 60 }, false, ""},
		"an election":               {func(s *site) { s.Leader = "" }, false, "Replication is not confirmed"},
		"no quorum":                 {func(s *site) { s.Leader, s.VotersUp, s.Nodes[c3].Error = "", 1, "timeout" }, false, "coordinators has stopped"},
	} {
		s := site{backends: []string{"be1"}, replicated: []string{"be1"}, Status: admin.Status{ClusterID: "c", Leader: "c2", Voters: 3, VotersUp: 2, Quorum: 2}}
		for _, id := range []string{"c1", "c2", "c3"} {
			s.Nodes = append(s.Nodes, admin.NodeStatus{ID: id, Role: "coordinator", Suffrage: "voter", Synced: true, Services: map[string]string{"csync": ":2005"}})
		}
		s.Nodes = append(s.Nodes, admin.NodeStatus{ID: "a1", Role: "agent", Synced: true, BackendLogins: login(2)})
		s.Nodes[c1].Error, s.Nodes[c2].ReplicatingWithout = "timeout", []string{"c1"}
		c.change(&s)

		var f finder
		f.cluster(s.Status)
		got := fmt.Sprint(s.withImpacts(f.list))
		if strings.Contains(got, "node remove") != (s.VotersUp >= s.Quorum) {
			t.Errorf("%s: a removal must be advised exactly if there is a quorum: %s", name, got)
		}
		if strings.Contains(got, "Mail is not affected") != c.unaffected || !strings.Contains(got, c.want) || strings.Contains(got, "has stopped") != (s.VotersUp < s.Quorum) {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestLostZone(t *testing.T) {
	t.Parallel()
	outage := func(server, state string) admin.Finding {
		f, _ := admin.Backend{Server: server, Services: []admin.BackendStatus{{Node: "f2", Service: "imap", State: state, Verdict: state}}}.Finding()
		return f
	}
	for name, c := range map[string]struct {
		change  func(*site, []admin.Finding)
		advised bool
	}{
		"all is down":       {func(*site, []admin.Finding) {}, true},
		"a node responds":   {func(s *site, _ []admin.Finding) { s.Nodes[0].Error = "" }, false},
		"b2 works":          {func(_ *site, f []admin.Finding) { f[1] = admin.Finding{} }, false},
		"b2 refuses logins": {func(_ *site, f []admin.Finding) { f[1] = outage("b2", admin.BackendRefused) }, false},
		"b2 is fenced":      {func(s *site, f []admin.Finding) { s.fenced, f[1] = []string{"b2"}, admin.Finding{} }, true},
		"no failover helps": {func(_ *site, f []admin.Finding) { f[0].Failover = admin.Offer{} }, false},
	} {
		s := site{Status: admin.Status{Nodes: []admin.NodeStatus{{ID: "f1", Zone: "north", Error: "timeout"}, {ID: "f2"}},
			Zones: []admin.Zone{{Name: "north", Nodes: []string{"f1"}, Backends: []string{"b1", "b2"}, FailOver: []string{"b1"}}}}}
		found := []admin.Finding{outage("b1", admin.BackendDown), outage("b2", admin.BackendDown)}
		found[0].OfferFailover(admin.Offer{Command: "murderctl backend fail-over b1"})
		c.change(&s, found)

		if first := s.withImpacts(found)[0]; strings.HasSuffix(first.Next, "fail-over --zone north --is-off") != c.advised {
			t.Errorf("%s: %+v", name, first)
		}
	}
}

func TestLosingTheLastFrontendIsCritical(t *testing.T) {
	t.Parallel()
	up, down, drained := admin.NodeStatus{}, admin.NodeStatus{Error: "timeout"}, admin.NodeStatus{Draining: true}
	for name, c := range map[string]struct {
		nodes []admin.NodeStatus
		want  string
	}{
		"one is drained":   {[]admin.NodeStatus{drained, up}, admin.SiteOK},
		"one is down":      {[]admin.NodeStatus{down, up}, admin.SiteWarning},
		"down and drained": {[]admin.NodeStatus{down, drained}, admin.SiteCritical},
		"all are drained":  {[]admin.NodeStatus{drained, drained}, admin.SiteCritical},
	} {
		var s site
		var f finder
		for i, n := range c.nodes {
			n.ID, n.Role, n.Synced = fmt.Sprint("f", i), "frontend", true
			s.Nodes = append(s.Nodes, n)
			f.member(n, s.Status)
		}
		migrating := site{Status: s.Status, migrating: true}
		if found := migrating.withImpacts(slices.Clone(f.list)); found[0].Severity() == admin.SiteCritical {
			t.Errorf("%s: critical during a migration: %+v", name, found)
		}
		if found := s.withImpacts(f.list); found[0].Severity() != c.want {
			t.Errorf("%s: want %s: %+v", name, c.want, found)
		}
	}
}
