package console

import (
	"context"
	"net/http"
	"strings"

	"murder/cluster/admin"
)

const eventsPerPage = 200

type eventsPage struct {
	frame
	Filter admin.EventQuery
	Days   []day
}

type day struct {
	Name   string
	Events []admin.SiteEvent
}

func (c *Console) events(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), queryTimeout)
	defer cancel()
	q := admin.EventQuery{Kind: r.URL.Query().Get("kind"), Subject: strings.TrimSpace(r.URL.Query().Get("q")), Limit: eventsPerPage}
	list, err := admin.ListEvents.WithQuery(q.Values()).Do(ctx, c.cfg.API)
	if err != nil {
		c.refused(w, r, "The events could not be listed.", err)
		return
	}
	p := eventsPage{frame: c.frame(w, r, "Events"), Filter: q}
	p.partial(list.Only, list.Missing)
	failures := 0
	for _, e := range list.Events {
		if name := e.At.Local().Format("Monday, 2 January 2006"); len(p.Days) == 0 || p.Days[len(p.Days)-1].Name != name {
			p.Days = append(p.Days, day{Name: name})
		}
		last := &p.Days[len(p.Days)-1]
		if last.Events = append(last.Events, e); e.Bad {
			failures++
		}
	}
	p.Headline, p.Detail = "No event was found.", "Newest first. The kind “admin” is the audit log: what administrators and the cluster have done."
	if n := len(list.Events); n > 0 {
		p.Headline = count(n, "event", "events") + " since " + c.when(list.Events[n-1].At) + ", with " + count(failures, "failure", "failures") + "."
	}
	c.render(w, http.StatusOK, "events", p)
}
