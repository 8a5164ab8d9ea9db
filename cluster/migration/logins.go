package migration

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/service"
	"murder/internal/mbox"
)

// AskSignOns asks a node's process how clients have signed on there lately.
var AskSignOns = service.Method[service.None, []admin.SignOn]{Name: "sign-ons", Access: service.Coordinators}

const (
	// signOnFresh is for how long a failure counts if nobody has signed on from there since.
	signOnFresh = time.Hour
	// placeFresh is how long the addresses of a backend are believed.
	placeFresh = time.Minute
)

// logins says how backends sign on at this cluster. One goroutine asks at a time.
type logins struct {
	service *Service
	places  map[mbox.Server]whereabouts
}

// whereabouts are the addresses of a backend, as they were at some time.
type whereabouts struct {
	addrs []netip.Addr
	at    time.Time
}

// look returns the backends of which something is known. Nodes that do not answer have nothing to say.
func (o *logins) look(ctx context.Context) (known []admin.MigrationBackend) {
	list := service.Survey(ctx, o.service.host, AskSignOns, nil).Items
	names := slices.AppendSeq(o.service.registry.Names(expected|backends.HoldsMailboxes), maps.Keys(o.service.cfg.hosts()))
	slices.Sort(names)
	for _, s := range slices.Compact(names) {
		if b := o.of(ctx, s, list); b.SignOn != "" || b.SignOnProblem != "" {
			known = append(known, b)
		}
	}
	return known
}

// of is what the nodes have seen of one backend.
func (o *logins) of(ctx context.Context, s mbox.Server, list []admin.SignOn) admin.MigrationBackend {
	b := admin.MigrationBackend{Server: string(s)}
	signed, failed := time.Duration(math.MaxInt64), signOnFresh
	failures, reason := 0, ""
	for _, seen := range list {
		if seen.Mechanism != "" && seen.Signed < signed && slices.Contains(seen.Servers, b.Server) {
			b.SignOn, signed = seen.Mechanism, seen.Signed
		}
		if seen.Failures > 0 && seen.Failed < signOnFresh && o.alone(ctx, s, seen) {
			if failures += seen.Failures; seen.Failed < failed {
				failed, reason = seen.Failed, seen.Reason
			}
		}
	}
	if failures > 0 && failed < signed {
		b.SignOnProblem = fmt.Sprintf("%d failed attempts: %s", failures, reason)
	}
	return b
}

// alone reports whether a backend, and nobody else, comes from an address. Who has not signed on does not say who he is.
func (o *logins) alone(ctx context.Context, s mbox.Server, seen admin.SignOn) bool {
	if len(seen.Servers) > 0 {
		return len(seen.Servers) == 1 && seen.Servers[0] == string(s)
	}
	p := o.places[s]
	if time.Since(p.at) > placeFresh {
		p.at = time.Now()
		p.addrs, _ = o.service.addressesOf(ctx, cmp.Or(o.service.cfg.hosts()[s], string(s))) // it need not be known here
		o.places[s] = p
	}
	return slices.Contains(p.addrs, seen.Peer.Unmap().WithZone(""))
}

func (c *Config) hosts() map[mbox.Server]string {
	if c.Hosts == nil {
		return nil
	}
	return c.Hosts()
}
