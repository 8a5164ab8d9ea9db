package console

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"murder/cluster/admin"
)

// userTimeout exceeds the sum of the limits in package userstatus. If it expired first, the page could not say that the
// user's backend or authentication source hangs.
const userTimeout = 20 * time.Second

type userPage struct {
	frame
	Status   admin.UserStatus
	Lock     *admin.UserLock
	Record   record
	Sessions sessionTable
	Folders  []folder
	Readers  []admin.SiteEvent
	Failures int // of the logins
	Command  string
}

type folder struct {
	admin.Mailbox
	Label string
}

func (c *Console) user(w http.ResponseWriter, r *http.Request) {
	c.showUser(w, r, r.URL.Query().Get("name"))
}

func (c *Console) showUser(w http.ResponseWriter, r *http.Request, name string) {
	var (
		p                userPage
		sessions         admin.SessionList
		err, sessionsErr error
	)
	together(
		func() {
			ctx, cancel := context.WithTimeout(r.Context(), userTimeout)
			defer cancel()
			p.Status, err = admin.GetUserStatus.With("user", name).Do(ctx, c.cfg.API)
		},
		func() { sessions, sessionsErr = c.sessionsOf(r.Context(), name) },
	)
	if err != nil {
		c.refused(w, r, "“"+name+"” could not be checked.", err)
		return
	}
	s := p.Status
	if s.User != name { // an address, or another spelling
		sessions, sessionsErr = c.sessionsOf(r.Context(), s.User)
	}
	p.frame = c.frame(w, r, "Mailboxes")
	p.Title, p.Query, p.Headline, p.Command = s.User, s.User, s.Summary, admin.Suggest("user status", s.User)
	p.partial(s.Only, s.Missing)
	p.failed("The sessions", sessionsErr)
	p.Sessions = tableOf(p.frame, sessions.Sessions)
	p.Readers = s.Readers[:min(len(s.Readers), readersOnUserPage)]
	p.Record, err = c.record(r.Context(), s.Inbox)
	p.failed("The history", err)
	p.Lock, err = c.lockOf(r.Context(), s.User)
	p.failed("The locks", err)
	if s.Backend != "" {
		p.Detail = fmt.Sprintf("%s on %s.", count(s.Count, "folder", "folders"), s.Backend)
	}
	for _, m := range s.Folders {
		label := "INBOX"
		if m.Name != s.Inbox {
			label = c.folderName(strings.TrimPrefix(m.Name, s.Inbox+"."))
		}
		p.Folders = append(p.Folders, folder{m, label})
	}
	for _, l := range s.Logins {
		if !l.OK {
			p.Failures++
		}
	}
	c.render(w, http.StatusOK, "user", p)
}
