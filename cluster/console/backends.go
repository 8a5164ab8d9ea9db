package console

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
)

type backendView struct {
	admin.Backend
	Verdict           admin.BackendHealth
	IMAP, LMTP, Sieve admin.ServiceHealth
	Connections       int
	NewUsers          string
}

// Word is the verdict on reading and delivering mail. Exceptions has the other services.
func (b backendView) Word() string {
	switch {
	case b.Pending != "" && !b.Verdict.Failing():
		return "pending"
	case b.Verdict.State == admin.BackendUnknown:
		return "not used yet"
	case b.Fenced:
		return admin.BackendFenced
	case b.Verdict.Out():
		return b.Verdict.Verdict
	case len(b.IMAP.Failing)+len(b.LMTP.Failing) > 0:
		return admin.BackendDegraded
	case len(b.IMAP.Slow)+len(b.LMTP.Slow) > 0:
		return admin.VerdictSlow
	}
	return admin.VerdictUp
}

// Exceptions names the services that are not up on a backend that still serves mail.
func (b backendView) Exceptions() string {
	if b.Verdict.Out() {
		return ""
	}

	var parts []string
	for _, s := range b.Verdict.Services {
		switch {
		case s.Out() || s.Verdict() == admin.VerdictSlow:
			parts = append(parts, s.Name+" is "+s.Verdict())
		case len(s.Failing) > 0:
			parts = append(parts, s.Name+" fails from "+few(s.Failing))
		}
	}
	return strings.Join(parts, "; ")
}

// Class is the style of its row.
func (b backendView) Class() string {
	switch {
	case b.Verdict.Out():
		return "hit"
	case b.Verdict.Failing():
		return "look"
	}
	return ""
}

// viewBackends sorts the failing backends first.
func viewBackends(list admin.BackendList) (views []backendView) {
	for _, b := range list.Backends {
		h := b.Health()
		v := backendView{Backend: b, Verdict: h, IMAP: h.Service("imap"), LMTP: h.Service("lmtp"), Sieve: h.Service("sieve"), NewUsers: "yes"}
		for _, s := range b.Services {
			v.Connections += s.Connections
		}
		switch {
		case b.Fenced:
			v.NewUsers = "no: it is fenced"
		case b.ReplicaOf != "":
			v.NewUsers = "no: it is a replica"
		case b.Pending != "":
			v.NewUsers = "not yet: " + b.Pending
		case b.Drained():
			v.NewUsers = "no: it is being drained"
		case v.IMAP.Out():
			v.NewUsers = "not while it fails"
		}
		views = append(views, v)
	}
	rank := func(v backendView) int { return slices.Index([]string{"hit", "look", ""}, v.Class()) }
	slices.SortStableFunc(views, func(a, b backendView) int {
		if rank(a) == rank(b) && a.Class() != "" {
			return cmp.Compare(b.Users, a.Users)
		}
		return cmp.Compare(rank(a), rank(b))
	})
	return views
}

// backendTrouble is the line about a failing backend. Its finding knows whether a replica can take over.
func (c *Console) backendTrouble(b backendView, findings []admin.Finding) trouble {
	h := b.Verdict
	t := trouble{Urgency: h.Urgency, Kind: "backend", Subject: b.Server, Count: 1, Since: h.Since, Users: b.Users,
		Title: b.Server + " " + h.What, Impact: h.Impact}
	own, _ := b.Finding()
	t.Steps = own.Steps
	t.Detail = fmt.Sprintf("%s fails from %d of %s", h.Worst.Name, len(h.Worst.Failing), count(h.Worst.Tried(), "frontend", "frontends"))
	if !h.Since.IsZero() {
		t.Detail += " since " + c.when(h.Since)
	}
	t.Detail += ": " + sentence(h.Cause)

	for _, f := range findings {
		if f.PartOf == b.Server || f.Kind == "node" && f.CausedBy == b.Server {
			t.Detail += " " + f.Title + ": " + sentence(f.Detail)
		}
	}
	for _, f := range admin.WithoutRepeats(findings) {
		if f.Outage && f.Subject == b.Server && h.Out() {
			t.Urgency, t.Impact, t.Steps = f.Urgency, f.Impact, f.Steps
		}
	}
	return t
}

type backendsPage struct {
	frame
	Backends []backendView
	Pairs    []pairView
	Charts   []chart
	Troubles []trouble
}

func (c *Console) backendList(w http.ResponseWriter, r *http.Request) {
	backends := &c.pinged
	if r.URL.Query().Has("every") { // Cyrus logs an error for each reading of its disk space
		backends = &c.backends
	}

	var list admin.BackendList
	var findings []admin.Finding
	var pairs []pairstatus.Status
	var histories []admin.PairHistory
	var err, findingsErr, pairsErr, historiesErr error
	together(
		func() { list, err = backends.get() },
		func() { findings, findingsErr = c.findings.get() },
		func() { pairs, pairsErr = c.pairs.get() },
		func() { histories, historiesErr = c.lastDay.get() },
	)
	if err != nil {
		c.refused(w, r, "The backends could not be listed.", err)
		return
	}

	p := backendsPage{frame: c.frame(w, r, "Backends"), Backends: viewBackends(list)}
	p.partial(list.Only, list.Missing)
	p.failed("The findings", findingsErr)
	p.failed("The pairs", pairsErr)
	if historiesErr == nil {
		p.Charts = chartsOf(pairs, histories)
	} else if len(pairs) > 0 {
		p.failed("The history of the pairs", historiesErr)
	}
	p.Pairs = c.viewPairs(pairs, p.Backends)
	p.Troubles = slices.DeleteFunc(c.troubles(findings, p.Backends, admin.Status{}), func(t trouble) bool {
		hint := t.Urgency == admin.UrgencyNote && t.Since.IsZero() // unlike a slow service; the overview has those
		return hint || !slices.Contains([]string{"backend", "capacity", "replica", "replication-refused", "fence"}, t.Kind)
	})
	p.Headline, p.Detail = p.summary()
	c.render(w, http.StatusOK, "backends", p)
}

// summary counts a backend as up if all frontends can read and deliver mail there, however slowly.
func (p backendsPage) summary() (headline, detail string) {
	if len(p.Backends) == 0 {
		return "There are no backends yet.", "Register one with murderctl backend add NAME."
	}

	up := 0
	for _, b := range p.Backends {
		if b.Word() == admin.VerdictUp || b.Word() == admin.VerdictSlow {
			up++
		}
	}
	headline = fmt.Sprintf("%d of %s up.", up, count(len(p.Backends), "backend is", "backends are"))
	if up == len(p.Backends) && up > 1 {
		headline = fmt.Sprintf("All %d backends are up.", up)
	}

	var unprotected []string
	for _, pair := range p.Pairs {
		if pair.Unprotected && !slices.Contains(unprotected, pair.Servers[0].Name) {
			unprotected = append(unprotected, pair.Servers[0].Name)
		}
	}
	if len(unprotected) == 1 {
		headline += " " + unprotected[0] + " has no working replica."
	} else if len(unprotected) > 1 {
		headline += " " + num(len(unprotected)) + " have no working replica."
	}

	var titles []string
	for _, t := range p.Troubles {
		if t.Kind == "backend" && len(titles) < 3 {
			titles = append(titles, t.Title)
		}
	}
	if len(titles) > 0 {
		detail = strings.Join(titles, "; ") + "."
	}
	return headline, detail
}
