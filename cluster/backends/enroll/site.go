package enroll

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

// Site is what the site expects of one Cyrus server. It has no secret.
type Site struct {
	Cyrus cyrusconf.Server  `json:"cyrus"`
	Host  string            `json:"host"`  // where frontends connect to
	Agent map[string]string `json:"agent"` // keys of murderd.toml
	// Frontends has their values of the keys that replace options of Cyrus, once for all frontends that agree.
	Frontends []map[string]string `json:"frontends,omitempty"`

	Mailboxes int  `json:"mailboxes"` // that the map has on it
	Pending   bool `json:"pending"`
	Fenced    bool `json:"fenced"`
	// Rejoining says that it is fenced, and that a job is making it the replica of Primary.
	Rejoining bool `json:"rejoining,omitempty"`

	Primary    mbox.Server `json:"primary,omitempty"`    // the backend whose replica it is
	Declared   bool        `json:"declared,omitempty"`   // the registry already says so
	Partitions []string    `json:"partitions,omitempty"` // that Primary uses
	Replica    mbox.Server `json:"replica,omitempty"`
	// ReplicaIndex changes when the replica is set up again.
	ReplicaIndex uint64 `json:"replica_index,omitempty"`
	// Synchronous says that Primary has that mode, in which the leader copies whatever the replica lacks.
	Synchronous bool `json:"synchronous,omitempty"`
	// PartnerSMTPHost is the MTA of the pair's other server, as its agent reports it. Only a token's holder gets it.
	PartnerSMTPHost string `json:"partner_smtp_host,omitempty"`
}

var joining = backends.Operation{Name: "backend tokens and joins"}

func (s *Service) siteOfMember(ctx context.Context, _ identity.Member, server mbox.Server) (Site, error) {
	if b, _ := s.host.State().Backend(server); b.Login.Authname == "" {
		return Site{}, outcome.Refuse("%.80q is not a registered backend: give a token from murderctl backend token", server)
	}
	return s.site(ctx, Grant{Server: server})
}

func (s *Service) preview(ctx context.Context, g Grant, _ request) (Site, error) {
	site, err := s.site(ctx, g)
	if err != nil {
		return Site{}, err
	}

	if partner := cmp.Or(site.Primary, s.host.State().Pair(g.Server).Partner); partner != "" {
		site.PartnerSMTPHost = s.cfg.SMTPHost(ctx, s.host, partner)
	}
	return site, nil
}

func (s *Service) site(ctx context.Context, g Grant) (Site, error) {
	administrator := s.cfg.Backends.Admin(backends.ReachInService)
	v, err := administrator.Begin(ctx, joining)
	if err != nil {
		return Site{}, err
	}
	b, err := s.cfg.Backends.Draft(v, g.change())
	if err != nil {
		return Site{}, outcome.Refuse("%v", err)
	}
	if err := s.checkPair(v, administrator.Named(), g.Primary, b.Name); err != nil {
		return Site{}, err
	}
	want, host, frontends, err := s.cfg.Backends.Expected(ctx, b.Name)
	if err != nil {
		return Site{}, err
	}
	// A frontend could name another account, to give it access to all mail.
	if proxy, _, _ := s.cfg.Logins(b.Name); cmp.Or(proxy.Name, cyrusconf.ProxyName) != want.Proxy.Name {
		return Site{}, outcome.Refuse("coordinator %s lacks the frontends' login %.40q, and has %q. Correct whichever is "+
			"wrong: set authname and password_file in [backends.default] alike on all coordinators and frontends, "+
			"and reload murderd", s.host.ID, want.Proxy.Name, proxy.Name)
	}

	site := s.placeIn(v, b, g.Primary)
	site.Host, site.Agent, site.Frontends = cmp.Or(b.Host, host), s.cfg.Agent(), frontends
	if b.Zone != "" {
		site.Agent["node.zone"] = strconv.Quote(b.Zone)
	}

	want.MUPDATE.Name, want.Admin.Name = b.Login.Authname, administrator.Authname()
	if site.Primary != "" || g.Partner != "" || v.Pair(b.Name).Partner != "" {
		port, timeout := s.cfg.Replication(b.Name)
		want.Listen.Sync, want.Replication = strconv.Itoa(port), &cyrusconf.Replication{TimeoutSeconds: int(2 * timeout.Seconds())}
		if !hasRelay(v) {
			return Site{}, outcome.Refuse("no coordinator relays replication: set replication.listen on each, as in docs/guides/replicas.md#set-up-a-replica")
		}
	}
	site.Cyrus, err = cyrusconf.FromRemote(want)
	if err != nil {
		return Site{}, outcome.Refuse("the configuration for %s is invalid: %v", b.Name, err)
	}
	return site, nil
}

// primaryFor returns the partner, unless that has yet to join, or the server itself has the pair's users.
func primaryFor(v *fsm.View, server, partner mbox.Server) mbox.Server {
	_, registered := v.Backend(partner)
	records, _ := v.Count(partner)
	pair := v.Pair(partner)
	if !registered && records == 0 || pair.Primary() == server || pair.Replacement() == server {
		return ""
	}
	return partner
}

func (s *Service) checkPair(v *fsm.View, known []mbox.Server, backend, replica mbox.Server) error {
	switch {
	case backend == "":
		return nil
	case !slices.Contains(known, backend):
		return outcome.Refuse("there is no backend %.80q: join it first, or see murderctl backend list", backend)
	}
	return s.cfg.Pairs.CheckReplica(v, backend, replica)
}

func hasRelay(v *fsm.View) bool {
	return slices.ContainsFunc(slices.Collect(v.Nodes), func(n fsm.Node) bool { return n.Role == fsm.RoleCoordinator && n.Services["csync"] != "" })
}

// placeIn returns the part of a Site that comes from the replicated state.
func (s *Service) placeIn(v *fsm.View, b fsm.Backend, replicaOf mbox.Server) Site {
	pair := v.Pair(b.Name)
	replica, _ := v.Backend(pair.Replica())
	site := Site{Pending: b.Pending, Fenced: pair.Fenced(), Declared: pair.State == fsm.PairReplica,
		Primary: cmp.Or(replicaOf, pair.Primary()), Replica: replica.Name, ReplicaIndex: replica.Index}
	site.Mailboxes, _ = v.Count(b.Name)
	if s.cfg.Pairs.Rejoining(v, b.Name) {
		site.Rejoining, site.Primary = true, pair.Partner
	}
	if site.Primary == "" {
		return site
	}

	site.Synchronous = v.SyncMode(site.Primary) != fsm.SyncOff
	for location := range v.Survey(func(mbox.Entry) {}) {
		if server, partition := location.Split(); server == site.Primary && partition != "" {
			site.Partitions = append(site.Partitions, partition)
		}
	}
	slices.Sort(site.Partitions)
	return site
}

// Comparison says how a host's mailboxes relate to the map.
type Comparison struct {
	Known     int      `json:"known"`     // the map has them on this server
	Conflicts int      `json:"conflicts"` // they, or their users, are on another one
	Examples  []string `json:"examples"`  // of the conflicts
}

const maxExamples = 50

func compare(v *fsm.View, server mbox.Server, names []mbox.Name) (c Comparison) {
	for _, name := range names {
		e, exists := v.Get(name)
		if _, personal := name.User(); !exists && personal {
			e, exists = v.Get(fsm.MoveRoot(name))
		}

		switch {
		case exists && e.Location.Server() != server:
			c.add(Comparison{Conflicts: 1, Examples: []string{fmt.Sprintf("%s exists on %s", e.Name, e.Location.Server())}})
		case exists && e.Name == name:
			c.Known++
		}
	}
	return c
}

func (c *Comparison) add(other Comparison) {
	c.Known += other.Known
	c.Conflicts += other.Conflicts
	for _, example := range other.Examples {
		if len(c.Examples) < maxExamples && !slices.Contains(c.Examples, example) {
			c.Examples = append(c.Examples, example)
		}
	}
}
