package console

import (
	"context"
	"net/http"
	"strings"
	"time"

	"murder/cluster/admin"
)

// readersOnUserPage is how many records the page of a user shows. It links to the rest.
const readersOnUserPage = 5

type readersPage struct {
	frame
	Name             string
	Events           []admin.SiteEvent
	Earlier, Command string
}

// readers lists who has opened a user's mail. Unlike the user's page, it also has the records that are not committed yet, and
// does not wait for the user's backend.
func (c *Console) readers(w http.ResponseWriter, r *http.Request) {
	name, before := strings.TrimSpace(r.URL.Query().Get("name")), r.URL.Query().Get("before")
	if name == "" { // the admin API would list all events
		c.message(w, r, http.StatusBadRequest, "No user is named.", "Find the user, and follow the link under “Access by others”.")
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), queryTimeout)
	defer cancel()
	query := admin.EventQuery{Readers: name, Limit: eventsPerPage}.Values()
	if before != "" {
		query.Set("before", before)
	}
	list, err := admin.ListEvents.WithQuery(query).Do(ctx, c.cfg.API)
	if err != nil {
		c.refused(w, r, "The access to the mail of “"+name+"” could not be listed.", err)
		return
	}

	p := readersPage{frame: c.frame(w, r, "Mailboxes"), Name: name, Events: list.Events, Command: admin.Suggest("mailbox readers", name)}
	p.partial(list.Only, list.Missing)
	records := count(len(list.Events), "record", "records")
	if before != "" {
		records = count(len(list.Events), "earlier record", "earlier records")
	}
	p.Title, p.Headline = "Access to "+name, records+" of access to the mail of "+name+"."
	p.Detail = "They show that a mailbox was opened, exported or restored, not which messages were read."
	if len(list.Events) == eventsPerPage {
		p.Headline = strings.TrimSuffix(p.Headline, ".") + "; there may be more."
		p.Earlier = with(r, "before", list.Events[eventsPerPage-1].At.Format(time.RFC3339Nano))
	}
	c.render(w, http.StatusOK, "readers", p)
}
