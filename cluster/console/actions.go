package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"murder/cluster/admin"
)

// acting admits administrators if console.actions is on. The admin API checks the caller's access again.
func (c *Console) acting(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if admin.CallerOf(r.Context()).Access < admin.AccessAdmin {
			c.message(w, r, http.StatusForbidden, "This session may not do that.", "This action needs an administrator, and console.actions = true on this node.")
			return
		}
		next(w, r)
	}
}

func (c *Console) endSession(w http.ResponseWriter, r *http.Request) {
	if _, err := admin.KickSession.At(r.PostFormValue("id")).Do(r.Context(), c.cfg.API); err != nil {
		c.refused(w, r, "The session was not disconnected.", err)
		return
	}
	c.sessions.expire()
	back := &url.URL{Path: "/sessions"}
	if u, err := url.Parse(r.PostFormValue("back")); err == nil && (u.Path == "/sessions" || u.Path == "/user" || u.Path == "/mailbox") {
		back.Path, back.RawQuery = u.Path, u.Query().Encode()
	}
	http.Redirect(w, r, back.String(), http.StatusSeeOther)
}

// nodeActions are reversible. Whatever decides about mail is left to murderctl.
var nodeActions = map[string]struct {
	verb, effect, command string
	do                    func(ctx context.Context, api *admin.Client, node string) (admin.None, error)
}{
	"drain": {"Drain", "It stops accepting clients, disconnects its sessions, and keeps replicating. A voter gives up leadership, but keeps its vote.",
		"murderctl node drain ", onNode(admin.DrainNode)},
	"undrain": {"Undrain", "It accepts clients again.", "murderctl node undrain ", onNode(admin.UndrainNode)},
	"transfer": {"Transfer leadership to", "Changes of the map wait for a moment. Sessions are not affected.",
		"murderctl cluster transfer ", func(ctx context.Context, api *admin.Client, node string) (admin.None, error) {
			return admin.TransferLeader.Call(ctx, api, admin.TransferRequest{To: node})
		}},
}

func onNode(e admin.Endpoint[admin.None, admin.None]) func(context.Context, *admin.Client, string) (admin.None, error) {
	return func(ctx context.Context, api *admin.Client, node string) (admin.None, error) {
		return e.At(node).Do(ctx, api)
	}
}

type nodePage struct {
	frame
	ID, Action, Button, Command string
	Member                      admin.NodeStatus
	Serving                     []string // the other frontends that accept clients
}

// nodePlan shows what an action would do, with the button that does it.
func (c *Console) nodePlan(w http.ResponseWriter, r *http.Request) {
	p := nodePage{frame: c.frame(w, r, ""), ID: r.URL.Query().Get("id"), Action: r.URL.Query().Get("do")}
	s, err := c.status.get()
	if err != nil {
		c.refused(w, r, "The cluster status could not be read.", err)
		return
	}
	action, known := nodeActions[p.Action]
	member, ok := s.Member(p.ID)
	if !known || !ok {
		c.message(w, r, http.StatusNotFound, "There is no such node or action.", "")
		return
	}
	for _, n := range s.Nodes {
		if n.ID != p.ID && n.Serving && !n.Draining && (n.Services["imap"] != "" || n.Services["imaps"] != "") {
			p.Serving = append(p.Serving, n.ID)
		}
	}
	p.Member, p.Button, p.Command = member, fmt.Sprintf("%s %s", action.verb, p.ID), action.command+admin.ShellWord(p.ID)
	p.Title, p.Headline, p.Detail = p.Button, p.Button+"?", action.effect
	if p.Action == "drain" && len(p.Serving) == 0 && (member.Services["imap"] != "" || member.Services["imaps"] != "") {
		p.Notes = append(p.Notes, "No other frontend is in service: no user can log in, and all mail is deferred, until you undrain it.")
	}
	c.render(w, http.StatusOK, "node", p)
}

func (c *Console) nodeAction(w http.ResponseWriter, r *http.Request) {
	action, ok := nodeActions[r.PostFormValue("do")]
	if !ok || r.PostFormValue("id") == "" {
		c.message(w, r, http.StatusNotFound, "There is no such node or action.", "")
		return
	}
	if _, err := action.do(r.Context(), c.cfg.API, r.PostFormValue("id")); err != nil {
		c.refused(w, r, "The action did not succeed.", err)
		return
	}
	c.status.expire()
	c.findings.expire()
	c.recent.expire()
	http.Redirect(w, r, "/", http.StatusSeeOther)
}
