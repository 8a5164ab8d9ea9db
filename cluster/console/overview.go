package console

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
)

type overviewPage struct {
	frame
	Troubles []trouble
	Share    *share
	Backends []backendView
	Pairs    []pairView
	Status   admin.Status
	Cluster  clusterFacts
	Plans    []plan
	Upgrade  *upgrade
	Events   []admin.SiteEvent
	// Manage is whether nodes can be drained from here.
	Manage bool
}

// share divides a bar of 1000 units among the users whose backend is unreachable, partly reachable, and reachable.
type share struct {
	Out, Part, RestAt, Rest int
	Label                   string
}

type clusterFacts struct {
	Quorum      string
	Margin      string // how many coordinators can fail, or why changes are not possible
	Bad         bool
	LeaderSince time.Time
	Behind      []string // nodes whose replica is not current
	Backup      admin.NodeStatus
	Certificate admin.NodeStatus // whose certificate for clients expires first
	Mailboxes   int
	Clients     int
}

// lagging is how many log entries a replica may be behind while the cluster is just busy.
const lagging = 256

func (c *Console) overview(w http.ResponseWriter, r *http.Request) {
	p := overviewPage{frame: c.frame(w, r, "Overview")}
	var (
		findings                                            []admin.Finding
		backends                                            admin.BackendList
		recent                                              admin.EventList
		plans                                               []plan
		pairs                                               []pairstatus.Status
		pairsErr                                            error
		statusErr, findingsErr, backendsErr, eventsErr, err error
	)
	together(
		func() { p.Status, statusErr = c.status.get() },
		func() { findings, findingsErr = c.findings.get() },
		func() { backends, backendsErr = c.backends.get() },
		func() { recent, eventsErr = c.recent.get() },
		func() { plans, err = c.plans.get() },
		func() { pairs, pairsErr = c.pairs.get() },
	)
	p.failed("The cluster status", statusErr)
	p.failed("The findings", findingsErr)
	p.failed("The backends", backendsErr)
	p.failed("The events", eventsErr)
	p.failed("The moves", err)
	if p.Status.ClusterID != "" {
		p.failed("The pairs", pairsErr)
		missing := maps.Clone(backends.Missing) // a node that is down has a line of its own
		maps.DeleteFunc(missing, func(id, _ string) bool { n, _ := p.Status.Member(id); return n.Error != "" })
		p.partial(backends.Only, missing)
	}

	p.Backends, p.Events, p.Cluster, p.Upgrade = viewBackends(backends), recent.Events, factsOf(p.Status), upgradeOf(p.Status)
	p.Share, p.Pairs = shareOf(p.Backends), c.viewPairs(pairs, p.Backends)
	for _, plan := range plans {
		if !plan.Finished() || plan.Failed > 0 {
			p.Plans = append(p.Plans, plan)
		}
	}
	own, _ := p.Status.Member(p.Node)
	p.Manage = p.MayAct && own.Role == "coordinator"
	if p.Troubles = c.troubles(findings, p.Backends, p.Status); !r.URL.Query().Has("all") {
		p.Troubles = join(p.Troubles)
	}

	p.Title = ""
	switch {
	case len(p.Troubles) > 0 && p.Troubles[0].Urgency != admin.UrgencyNote:
		c.announce(&p, p.Troubles[0])
	case statusErr != nil || findingsErr != nil || backendsErr != nil:
		p.Headline = "The state of the site is unknown."
	default:
		p.Headline = "No problems found."
		p.Detail = fmt.Sprintf("%s on %s, %s.", count(p.Cluster.Mailboxes, "mailbox", "mailboxes"), count(len(p.Backends), "backend", "backends"),
			count(p.Cluster.Clients, "client session", "client sessions"))
	}
	if len(p.Troubles) > 0 {
		p.Title = fmt.Sprintf("(%d)", len(p.Troubles))
	}
	c.render(w, http.StatusOK, "overview", p)
}

// announce puts the worst trouble at the top of the page.
func (c *Console) announce(p *overviewPage, worst trouble) {
	p.Headline = strings.TrimSpace(worst.Title + ". " + worst.Impact)
	if worst.Urgency != admin.UrgencyNow {
		return
	}
	if !worst.Since.IsZero() {
		p.Detail = fmt.Sprintf("First seen %s ago. ", duration(p.Now.Sub(worst.Since)))
	}
	if p.Share != nil {
		p.Detail += p.Share.Label + "."
	}
}

func shareOf(backends []backendView) *share {
	var out, part, total int
	for _, b := range backends {
		switch total += b.Users; b.Class() {
		case "hit":
			out += b.Users
		case "look":
			part += b.Users
		}
	}
	if out+part == 0 {
		return nil
	}
	s := &share{Out: out * 1000 / total, Part: part * 1000 / total}
	s.RestAt, s.Rest = s.Out+s.Part, 1000-s.Out-s.Part
	s.Label = fmt.Sprintf("%d %% of all users are affected", max(1, ((out+part)*100+total/2)/total))
	return s
}

func factsOf(s admin.Status) (f clusterFacts) {
	f.Quorum = fmt.Sprintf("%d of %s", s.VotersUp, count(s.Voters, "coordinator", "coordinators"))
	switch spare := s.VotersUp - s.Quorum; {
	case s.ClusterID == "":
		f.Quorum, f.Bad = "no cluster yet", true
	case spare < 0:
		f.Margin, f.Bad = fmt.Sprintf("lost: folder changes need %d", s.Quorum), true
	case s.Leader == "":
		f.Margin, f.Bad = "folder changes need a leader", true
	case spare == 0:
		f.Margin = "none can fail"
	default:
		f.Margin = fmt.Sprintf("%d can fail", spare)
	}
	for _, n := range s.Nodes {
		f.Clients += n.Clients
		if n.ID == s.Leader {
			f.LeaderSince = n.LeaderSince
		}
		if n.ID == s.Node {
			f.Mailboxes = n.Mailboxes
		}
		if replica(n) != "current" {
			f.Behind = append(f.Behind, n.ID)
		}
		if n.Backup.After(f.Backup.Backup) {
			f.Backup = n
		}
		if !n.ClientCertExpires.IsZero() && (f.Certificate.ID == "" || n.ClientCertExpires.Before(f.Certificate.ClientCertExpires)) {
			f.Certificate = n
		}
	}
	return f
}

// replica describes a node's map.
func replica(n admin.NodeStatus) string {
	switch {
	case n.Error != "":
		return "unreachable"
	case n.Diverged, n.Disputed:
		return "differs"
	case !n.Synced:
		return "incomplete"
	case n.Lag > lagging || n.StalledSeconds > 0:
		return num(int(n.Lag)) + " behind"
	}
	return "current"
}
