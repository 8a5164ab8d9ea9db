package backends

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

var callKnock = service.Method[knockRequest, backend.Sign]{Name: "backend-knock", Access: service.Coordinators}

// How long a node waits for a greeting. The slow one allows for two dead name servers.
const quickGreeting, slowGreeting = 500 * time.Millisecond, 11 * time.Second

// knockRequest has the coordinator's address of the server, for nodes that have no settings for backends.
type knockRequest struct {
	Server mbox.Server   `json:"server"`
	Wait   time.Duration `json:"wait"`
	Host   string        `json:"host,omitempty"`
	Port   int           `json:"port,omitempty"`
}

// Alive has every node connect to a server now, fenced or not. It returns the strongest sign of life, and a node that has seen it.
// With patient, it waits until a slow server would have greeted; only a server that accepts connections costs that time.
// It runs on a coordinator. Dead nodes delay it by at most 2.5 s, unless they are excepted.
func (r *Registry) Alive(ctx context.Context, server mbox.Server, patient bool, except ...string) (sign backend.Sign, node string) {
	req := knockRequest{Server: server}
	if s, err := r.Admin(ReachFenced).Settings(server); err == nil && !isLoopback(s.Host) {
		req.Host, req.Port = s.Host, s.Port(backend.IMAP)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ask := func(n fsm.Node) service.Reply[backend.Sign] {
		seen := r.askToKnock(ctx, n, req, quickGreeting)
		if seen == backend.Accepts && patient {
			seen = r.askToKnock(ctx, n, req, slowGreeting)
			if seen != backend.Greets { // a host that has lost power meanwhile closes no connection
				seen = r.askToKnock(ctx, n, req, quickGreeting)
			}
		}
		return service.Reply[backend.Sign]{Node: n, Out: seen}
	}

	nodes := service.Nodes(r.host.State(), func(n fsm.Node) bool { return !slices.Contains(except, n.ID) })
	for seen := range service.Parallel(nodes, ask) {
		if seen.Out > sign {
			sign, node = seen.Out, seen.Node.ID
		}
		if seen.Out == backend.Greets {
			break
		}
	}
	return sign, node
}

// Responds reports whether a server greets this node now. It waits for a slow one.
func (r *Registry) Responds(ctx context.Context, server mbox.Server) bool {
	sign, err := r.knock(ctx, identity.Member{}, knockRequest{Server: server, Wait: slowGreeting})
	return err == nil && sign == backend.Greets
}

// isLoopback reports whether a host means another machine to each node.
func isLoopback(host string) bool {
	addr, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && addr.IsLoopback()
}

func (r *Registry) askToKnock(ctx context.Context, n fsm.Node, req knockRequest, wait time.Duration) (sign backend.Sign) {
	limit := backend.KnockLimit + wait + service.CallTimeout/2
	if n.ID == r.host.ID { // it is not dead, but may have a dead name server too
		limit += backend.LoginLimit
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	req.Wait = wait
	sign, _ = callKnock.Call(limited, r.host, n, req) // a node that fails has seen no sign
	return sign
}

// knock is this node's part of Alive.
func (r *Registry) knock(ctx context.Context, _ identity.Member, req knockRequest) (backend.Sign, error) {
	settings, ports := r.knockTarget(req)
	if len(ports) == 0 {
		return backend.NoSign, nil
	}

	began, signs, greetings := time.Now(), make([]backend.Sign, len(ports)), make([]string, len(ports))
	var wg sync.WaitGroup
	for i, svc := range ports {
		wg.Go(func() { signs[i], greetings[i] = settings.Knock(ctx, svc, min(req.Wait, slowGreeting)) })
	}
	wg.Wait()

	other := r.host.State().CurrentName(cyrusadmin.ServernameIn(greetings[0]))
	if other != req.Server && slices.Contains(r.Names(InUse|Registered), other) { // another backend has taken over its address
		return backend.NoSign, nil
	}
	// At maxchild, a full listen queue drops new connections while the open ones work.
	heard := func(s backend.State) bool { return s.HeardAt.After(began.Add(quickGreeting)) }
	if set := r.openSet(); set != nil && slices.ContainsFunc(set.State(req.Server), heard) {
		return backend.Greets, nil
	}
	return slices.Max(signs), nil
}

// knockTarget returns how this node reaches a server, and the services whose ports it knows, IMAP first.
func (r *Registry) knockTarget(req knockRequest) (backend.Settings, []backend.Service) {
	ports := []backend.Service{backend.IMAP}
	if r.openSet() != nil {
		if slices.Contains(r.local.Load().Services, backend.LMTP) {
			ports = append(ports, backend.LMTP)
		}
		return r.lookup(req.Server), ports
	}
	if settings, err := r.Admin(ReachFenced).Settings(req.Server); err == nil {
		return settings, ports
	}
	if req.Host == "" {
		return backend.Settings{}, nil
	}
	return backend.Settings{Network: r.host.Network, Host: req.Host,
		Ports: map[backend.Service]int{backend.IMAP: req.Port}}, ports
}
