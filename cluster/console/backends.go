package console

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"murder/cluster/admin"
)

type backendView struct {
	admin.Backend
	Verdict           admin.BackendHealth
	IMAP, LMTP, Sieve admin.ServiceHealth
	Connections       int
	NewUsers          string
}

// Word is the state of the whole backend.
func (b backendView) Word() string {
	switch {
	case b.Pending != "" && !b.Verdict.Failing():
		return "pending"
	case b.Verdict.State == admin.BackendUnknown:
		return "not used yet"
	}
	return b.Verdict.State
}

// NearlyFull reports whether a tenth or less of its disk space is left.
func (b backendView) NearlyFull() bool { return b.Disk().UsedPercent() >= 90 }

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

// backendTrouble is the line about a failing backend.
func (c *Console) backendTrouble(b backendView) trouble {
	h := b.Verdict
	t := trouble{Urgency: h.Urgency, Kind: "backend", Subject: b.Server, Count: 1, Since: h.Since, Users: b.Users,
		Title: b.Server + " " + h.What, Impact: h.Impact, Advice: h.Advice, Command: h.Command}
	t.Detail = fmt.Sprintf("%s fails from %d of %s", h.Worst.Name, len(h.Worst.Failing), count(h.Worst.Tried(), "frontend", "frontends"))
	if !h.Since.IsZero() {
		t.Detail += " since " + c.when(h.Since)
	}
	t.Detail += ": " + sentence(h.Cause)
	return t
}

type backendsPage struct {
	frame
	Backends []backendView
	Troubles []trouble
}

func (c *Console) backendList(w http.ResponseWriter, r *http.Request) {
	list, err := c.backends.get()
	if err != nil {
		c.refused(w, r, "The backends could not be listed.", err)
		return
	}
	p := backendsPage{frame: c.frame(w, r, "Backends"), Backends: viewBackends(list)}
	p.partial(list.Only, list.Missing)
	var titles []string
	up := 0
	for _, b := range p.Backends {
		if b.Word() == admin.BackendUp {
			up++
		} else if b.Verdict.Failing() {
			t := c.backendTrouble(b)
			p.Troubles, titles = append(p.Troubles, t), append(titles, t.Title)
		}
	}
	switch n := len(p.Backends); {
	case n == 0:
		p.Headline, p.Detail = "There are no backends yet.", "Register one with murderctl backend add NAME."
	case up == n && n > 1:
		p.Headline = fmt.Sprintf("All %d backends are up.", n)
	default:
		p.Headline = fmt.Sprintf("%d of %s up.", up, count(n, "backend is", "backends are"))
		if len(titles) > 0 {
			p.Detail = strings.Join(titles[:min(len(titles), 3)], "; ") + "."
		}
	}
	c.render(w, http.StatusOK, "backends", p)
}
