package console

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"murder/cluster/admin"
)

const slowestAction = time.Hour + time.Minute

// helping admits the help desk and administrators who may act. The admin API checks again, and decides whom they may change.
func (c *Console) helping(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if admin.CallerOf(r.Context()).Access < admin.AccessHelpDesk {
			c.message(w, r, http.StatusForbidden, "This session is read-only.", "This action needs an account in console.helpdesk, or an administrator and console.actions = true.")
			return
		}
		next(w, r)
	}
}

// onBackends refuses an action that needs an administrator's login at the backends, unless this node has one. It is not
// forwarded to a coordinator: a compromised frontend could send the same request.
func (c *Console) onBackends(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !c.cfg.BackendAdmin() {
			c.message(w, r, http.StatusForbidden, c.cfg.Node+" does not administer the backends.", "Use the console of a coordinator that has move.authname.")
			return
		}

		// Work on a backend can outlast the server's write timeout. Each route of the admin API has its own limit.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(slowestAction))
		next(w, r)
	}
}

// resultPage says what an action did, and leads back to its user or mailbox.
type resultPage struct {
	frame
	User, Mailbox string
}

func (c *Console) showResult(w http.ResponseWriter, p resultPage) {
	c.recent.expire()
	p.Title = "Done"
	c.render(w, http.StatusOK, "result", p)
}

// lockOf returns nil if the user is not locked.
func (c *Console) lockOf(ctx context.Context, user string) (*admin.UserLock, error) {
	locks, err := admin.ListLocks.Do(ctx, c.cfg.API)
	if i := slices.IndexFunc(locks, func(l admin.UserLock) bool { return l.User == user }); i >= 0 {
		return &locks[i], nil
	}
	return nil, err
}

func (c *Console) changeLock(r *http.Request, e admin.Endpoint[admin.LockRequest, admin.LockReport]) (admin.LockReport, error) {
	req := admin.LockRequest{User: r.PostFormValue("user"), Reason: r.PostFormValue("reason")}
	return e.Call(r.Context(), c.cfg.API, req)
}

func (c *Console) lock(w http.ResponseWriter, r *http.Request) {
	report, err := c.changeLock(r, admin.LockUser)
	if err != nil {
		c.refused(w, r, "Locking failed.", err)
		return
	}
	c.sessions.expire()

	p := resultPage{frame: c.frame(w, r, ""), User: report.User}
	p.Headline = report.User + " is locked."
	p.Detail = count(report.Disconnected, "session was", "sessions were") + " disconnected. Mail is still delivered."
	if nodes := unconfirmed(report); nodes != "" {
		p.Notes = append(p.Notes, "Not confirmed by "+nodes+". The user may still log in there: tell an administrator.")
	}
	c.showResult(w, p)
}

func (c *Console) unlock(w http.ResponseWriter, r *http.Request) {
	report, err := c.changeLock(r, admin.UnlockUser)
	if err != nil {
		c.refused(w, r, "Unlocking failed.", err)
		return
	}

	p := resultPage{frame: c.frame(w, r, ""), User: report.User}
	p.Headline = report.User + " is unlocked."
	if nodes := unconfirmed(report); nodes != "" {
		p.Notes = append(p.Notes, "Not confirmed by "+nodes+". Logins may still be refused there.")
	}
	c.showResult(w, p)
}

// unconfirmed names the nodes that may not have the change yet.
func unconfirmed(report admin.LockReport) string {
	if report.Only != "" {
		return "any node but " + report.Only
	}
	nodes := slices.Sorted(maps.Keys(report.Missing))
	for _, n := range report.Removed {
		nodes = append(nodes, n.ID)
	}
	return few(nodes)
}
