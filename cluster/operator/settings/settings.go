// Package settings finds configuration keys that differ between nodes although they must agree. Package config lists them.
//
// Most are compared when an operator asks. Those that map addresses to mailboxes are also in each node's registry record, so a
// frontend sees a contradiction from its first lookup on, even while the other node is down.
package settings

import (
	"context"
	"maps"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/config"
)

var (
	callValues   = service.Method[service.None, []value]{Name: "settings-values", Access: service.Coordinators}
	callBlind    = service.Method[[]value, [][]byte]{Name: "settings-blind", Access: service.Coordinators}
	callFindings = service.Method[service.None, []admin.Finding]{Name: "settings-findings", Access: service.AnyMember}
)

// value is one node's setting. It has Text or, if it is private, Blinded.
type value struct {
	Node     string `json:"node"`
	Key      string `json:"key"`
	Advisory bool   `json:"advisory,omitempty"`
	Text     string `json:"text,omitempty"`
	Blinded  []byte `json:"blinded,omitempty"`
}

func (v value) sameKey(other value) bool { return v.Key == other.Key && v.Advisory == other.Advisory }

// Service compares settings. Call Register before the node starts.
type Service struct {
	host      *service.Host
	shared    func() []config.Shared
	published string
	blinder   blinder
}

// Register adds the service to a node. published is the result of Publish, and shared returns the settings in use.
func (s *Service) Register(h *service.Host, published string, shared func() []config.Shared) {
	s.host, s.shared, s.published, s.blinder = h, shared, published, newBlinder()
	h.Register(service.Service{Name: "settings", Calls: []service.Call{
		callValues.Handle(func(context.Context, identity.Member, service.None) ([]value, error) {
			return s.values()
		}),
		callBlind.Handle(func(_ context.Context, _ identity.Member, private []value) ([][]byte, error) {
			own, err := s.values()
			if err != nil {
				return nil, err
			}
			return s.blinder.blindAgain(own, private)
		}),
		callFindings.Handle(func(ctx context.Context, _ identity.Member, _ service.None) ([]admin.Finding, error) {
			return s.compare(ctx), nil
		}),
	}})
}

// Findings returns a finding for each key that differs. Nodes that do not respond, or run an older version, are left out.
func (s *Service) Findings(ctx context.Context) []admin.Finding {
	if !s.host.Member() {
		return nil
	}

	list := findings(s.addressing(), nil)
	for i := range list {
		list[i].Urgency = admin.UrgencyNow
		list[i].Impact = "Frontends defer mail for addresses that they cannot find."
	}

	for _, f := range s.compareAtCoordinator(ctx) {
		if !reports(list, f.Subject) {
			list = append(list, f)
		}
	}
	return list
}

func (s *Service) compareAtCoordinator(ctx context.Context) (list []admin.Finding) {
	if s.host.Role == identity.Coordinator {
		return s.compare(ctx)
	}

	ctx, cancel := context.WithTimeout(ctx, 3*service.CallTimeout)
	defer cancel()
	list, _ = callFindings.LeaderOnce(ctx, s.host, nil) // a lost or older leader has a finding of its own
	return list
}

func (s *Service) compare(ctx context.Context) []admin.Finding {
	nodes := slices.Collect(s.host.State().Nodes)
	byNode := ask(ctx, s.host, nodes, callValues, nil)

	var all, private []value
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		for _, v := range byNode[node] {
			v.Node = node
			all = append(all, v)
			if v.Blinded != nil {
				private = append(private, v)
			}
		}
	}

	nodes = slices.DeleteFunc(nodes, func(n fsm.Node) bool { return byNode[n.ID] == nil })
	return findings(all, pairUp(private, ask(ctx, s.host, nodes, callBlind, private)))
}

// ask returns the responses that arrive in time, by node.
func ask[In, Out any](ctx context.Context, h *service.Host, nodes []fsm.Node, call service.Method[In, Out], in In) map[string]Out {
	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()

	responses := map[string]Out{}
	for r := range call.Each(ctx, h, nodes, in) {
		if r.Err == nil {
			responses[r.Node.ID] = r.Out
		}
	}
	return responses
}

func (s *Service) values() (list []value, err error) {
	for _, setting := range s.shared() {
		v := value{Node: s.host.ID, Key: setting.Key, Advisory: setting.Advisory}
		if setting.Private {
			v.Blinded, err = s.blinder.blind(setting)
		} else {
			v.Text = setting.Value
		}
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	return list, nil
}
