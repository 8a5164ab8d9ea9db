package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"murder/cluster/admin"
)

var serviceNames = map[string]string{"imap": "IMAP", "pop3": "POP3", "sieve": "ManageSieve", "nntp": "NNTP", "http": "HTTP"}

const (
	maxSessions = 100
	topUsers    = 5
)

type sessionsPage struct {
	frame
	Filter         sessionFilter
	Nodes, Servers []string
	Top            []userLoad
	Sessions       sessionTable
}

type sessionFilter struct{ User, Peer, Node, Server string }

type userLoad struct {
	User     string
	Sessions int
	Hosts    map[string]bool
}

type sessionTable struct {
	Rows   []sessionRow
	Total  int
	MayAct bool
	Back   string // the page to return to after an action
}

type sessionRow struct {
	admin.Session
	Service, Host, Activity string
}

func hostOf(peer string) string {
	if addr, err := netip.ParseAddrPort(peer); err == nil {
		return addr.Addr().Unmap().String()
	}
	return peer
}

// tableOf sorts sessions, which must not be shared, and keeps the newest.
func tableOf(f frame, sessions []admin.Session) sessionTable {
	slices.SortFunc(sessions, func(a, b admin.Session) int { return cmp.Or(b.Since.Compare(a.Since), cmp.Compare(a.ID, b.ID)) })
	t := sessionTable{Total: len(sessions), MayAct: f.MayAct, Back: f.Here}
	for _, s := range sessions[:min(len(sessions), maxSessions)] {
		activity := cmp.Or(s.Command, "idle for "+duration(f.Now.Sub(cmp.Or(s.Active, s.Since))))
		t.Rows = append(t.Rows, sessionRow{s, cmp.Or(serviceNames[s.Protocol], s.Protocol), hostOf(s.Peer), activity})
	}
	return t
}

// sessionsOf asks the nodes for one user's sessions, which finds them even where the list of all is truncated.
func (c *Console) sessionsOf(ctx context.Context, user string) (admin.SessionList, error) {
	if user == "" {
		return admin.SessionList{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return admin.ListSessions.With("user", user).Do(ctx, c.cfg.API)
}

func (c *Console) sessionList(w http.ResponseWriter, r *http.Request) {
	v := r.URL.Query()
	f := sessionFilter{strings.TrimSpace(v.Get("user")), strings.TrimSpace(v.Get("peer")), v.Get("node"), v.Get("server")}
	var list admin.SessionList
	var err error
	if f.User == "" {
		list, err = c.sessions.get()
	} else {
		list, err = c.sessionsOf(r.Context(), f.User)
	}
	if err != nil {
		c.refused(w, r, "The sessions could not be listed.", err)
		return
	}
	p := sessionsPage{frame: c.frame(w, r, "Sessions"), Filter: f}
	p.partial(list.Only, list.Missing)
	if len(list.Truncated) > 0 {
		p.Notes = append(p.Notes, "Only 10,000 sessions each of "+few(list.Truncated)+" are counted. A search by user finds all of that user's.")
	}
	var matching []admin.Session
	nodes, servers := map[string]bool{f.Node: true}, map[string]bool{f.Server: true}
	users, protocols := make(map[string]*userLoad), make(map[string]int)
	for _, s := range list.Sessions {
		nodes[s.Node] = true
		for _, server := range s.Backends {
			servers[server] = true
		}
		if !strings.Contains(s.Peer, f.Peer) || f.Node != "" && s.Node != f.Node || f.Server != "" && !slices.Contains(s.Backends, f.Server) {
			continue
		}
		matching = append(matching, s)
		protocols[cmp.Or(serviceNames[s.Protocol], s.Protocol)]++
		if s.User == "" {
			continue
		}
		if users[s.User] == nil {
			users[s.User] = &userLoad{User: s.User, Hosts: make(map[string]bool)}
		}
		users[s.User].Sessions++
		users[s.User].Hosts[hostOf(s.Peer)] = true
	}
	delete(nodes, "")
	delete(servers, "")
	p.Nodes, p.Servers, p.Sessions = slices.Sorted(maps.Keys(nodes)), slices.Sorted(maps.Keys(servers)), tableOf(p.frame, matching)
	busiest := slices.SortedFunc(maps.Values(users), func(a, b *userLoad) int { return cmp.Or(b.Sessions-a.Sessions, cmp.Compare(a.User, b.User)) })
	for _, u := range busiest[:min(len(busiest), topUsers)] {
		if u.Sessions > 1 {
			p.Top = append(p.Top, *u)
		}
	}
	p.Headline = fmt.Sprintf("%s of %s.", count(len(matching), "session", "sessions"), count(len(users), "user", "users"))
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(protocols)) {
		parts = append(parts, name+" "+num(protocols[name]))
	}
	p.Detail = strings.Join(parts, ", ")
	c.render(w, http.StatusOK, "sessions", p)
}
