package console

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
)

var serviceNames = map[string]string{"imap": "IMAP", "lmtp": "LMTP", "pop3": "POP3", "sieve": "ManageSieve", "nntp": "NNTP", "http": "HTTP"}

// serviceView joins what the frontends know about one service of a backend.
type serviceView struct {
	Name    string
	Reached int                 // by this many frontends
	Failing []string            // the other frontends that have tried
	Failure admin.BackendStatus // the oldest
}

// Out reports whether no frontend can use the service.
func (s serviceView) Out() bool { return s.Reached == 0 && len(s.Failing) > 0 }

// Tried is the number of frontends that have used the service, or tried to.
func (s serviceView) Tried() int { return s.Reached + len(s.Failing) }

type backendView struct {
	admin.Backend
	IMAP, LMTP, Sieve serviceView
	// Worst is the service that users miss most. It is IMAP if all work.
	Worst       serviceView
	Connections int
	Since       time.Time // when its state began
	NewUsers    string
}

// State is the word for the whole backend.
func (b backendView) State() string {
	switch {
	case b.Out():
		return b.Worst.Failure.State
	case len(b.Worst.Failing) > 0:
		return "degraded"
	case b.Pending != "":
		return "pending"
	case b.Worst.Tried() == 0:
		return "not used yet"
	}
	return "up"
}

// Out reports whether logins or mail fail at every frontend.
func (b backendView) Out() bool { return b.IMAP.Out() || b.LMTP.Out() }

// NearlyFull reports whether a tenth or less of its disk space is left.
func (b backendView) NearlyFull() bool { return b.Disk().UsedPercent() >= 90 }

// Class is the style of its row.
func (b backendView) Class() string {
	switch {
	case b.Out():
		return "hit"
	case len(b.Worst.Failing) > 0:
		return "look"
	}
	return ""
}

func viewService(b admin.Backend, service string) serviceView {
	v := serviceView{Name: serviceNames[service]}
	for _, s := range b.Services {
		switch {
		case s.Service != service || s.State == "absent":
		case s.State == "up":
			v.Reached++
		default:
			if v.Failing = append(v.Failing, s.Node); len(v.Failing) == 1 || s.Since.Before(v.Failure.Since) {
				v.Failure = s
			}
		}
	}
	return v
}

// viewBackends sorts the failing backends first.
func viewBackends(list admin.BackendList) (views []backendView) {
	for _, b := range list.Backends {
		v := backendView{Backend: b, IMAP: viewService(b, "imap"), LMTP: viewService(b, "lmtp"), Sieve: viewService(b, "sieve"), NewUsers: "yes"}
		services := []serviceView{v.IMAP, v.LMTP, v.Sieve, viewService(b, "pop3"), viewService(b, "nntp"), viewService(b, "http")}
		worst := slices.IndexFunc(services[:2], serviceView.Out)
		if worst < 0 {
			worst = max(0, slices.IndexFunc(services, func(s serviceView) bool { return len(s.Failing) > 0 }))
		}
		v.Worst = services[worst]
		v.Since = v.Worst.Failure.Since
		for _, s := range b.Services {
			v.Connections += s.Connections
			if len(v.Worst.Failing) == 0 && s.Service == "imap" && (v.Since.IsZero() || s.Since.Before(v.Since)) {
				v.Since = s.Since
			}
		}
		switch {
		case b.Pending != "":
			v.NewUsers = "not yet: " + b.Pending
		case slices.ContainsFunc(b.Settings, func(s admin.BackendSetting) bool { return s.Key == "drain" && s.Value == "yes" }):
			v.NewUsers = "no: it is being drained"
		case v.IMAP.Out():
			v.NewUsers = "not while it fails"
		}
		views = append(views, v)
	}
	rank := func(v backendView) int { return slices.Index([]string{"hit", "look", ""}, v.Class()) }
	slices.SortStableFunc(views, func(a, b backendView) int {
		if rank(a) == rank(b) && a.Class() != "" {
			return cmp.Compare(b.Mailboxes, a.Mailboxes)
		}
		return cmp.Compare(rank(a), rank(b))
	})
	return views
}

// backendTrouble says what a failing backend means for its users.
func (c *Console) backendTrouble(b backendView) trouble {
	worst, mailboxes := b.Worst, count(b.Mailboxes, "mailbox", "mailboxes")
	t := trouble{Urgency: admin.UrgencyNow, Kind: "backend", Subject: b.Server, Count: 1, Since: b.Since, Mailboxes: b.Mailboxes,
		Advice: worst.Failure.Hint, Command: "murderctl backend status " + admin.ShellWord(b.Server)}
	what := cmp.Or(map[string]string{"down": "is down", "refused": "refuses the frontends' login"}[worst.Failure.State], "is "+worst.Failure.State)
	if worst.Failure.State != "down" {
		t.Command = "murderctl backend check " + admin.ShellWord(b.Server)
	}
	t.Title = b.Server + " " + what
	switch {
	case b.Mailboxes == 0:
		t.Urgency, t.Impact = admin.UrgencyToday, "It has no mailboxes, so no user is affected."
	case b.IMAP.Out() && b.LMTP.Reached == 0:
		t.Impact = "Mail for " + mailboxes + " is deferred, and their users cannot log in."
	case b.IMAP.Out():
		t.Impact = "The users of " + mailboxes + " cannot log in."
	case b.LMTP.Out():
		t.Title, t.Impact = "LMTP on "+t.Title, "Mail for "+mailboxes+" is deferred."
	default:
		t.Title = fmt.Sprintf("%s on %s fails from %s", worst.Name, b.Server, few(worst.Failing))
		t.Impact = "This affects the users of " + mailboxes + " who connect there."
	}
	t.Detail = fmt.Sprintf("%s fails from %d of %s", worst.Name, len(worst.Failing), count(worst.Tried(), "frontend", "frontends"))
	if !b.Since.IsZero() {
		t.Detail += " since " + c.when(b.Since)
	}
	t.Detail += ": " + sentence(admin.BriefError(worst.Failure.LastError))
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
		if b.State() == "up" {
			up++
		} else if len(b.Worst.Failing) > 0 {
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
