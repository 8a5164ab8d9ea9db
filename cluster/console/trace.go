package console

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"murder/cluster/admin"
)

type tracePage struct {
	frame
	Filter         admin.TraceQuery
	Since, Until   string   // as they were entered
	Days           []string // suggestions for both
	Found, Similar traceTable
	Coverage       []string
}

type traceTable struct {
	ID, Title string
	Rows      []admin.Delivery
	MayLocate bool
}

func (c *Console) trace(w http.ResponseWriter, r *http.Request) {
	field := func(name string) string { return strings.TrimSpace(r.URL.Query().Get(name)) }
	p := tracePage{frame: c.frame(w, r, "Trace"), Filter: admin.TraceQuery{Any: field("id"), From: field("from"), To: field("to")}}
	w.Header().Del("Refresh") // a forgotten tab would read all records all day
	p.Toggle = ""

	p.Since, p.Until = field("since"), field("until")
	for age := range 8 {
		p.Days = append(p.Days, c.cfg.Now().Local().AddDate(0, 0, -age).Format(time.DateOnly))
	}
	if p.Filter == (admin.TraceQuery{}) {
		p.Headline, p.Detail = "Trace a message.", "Search the recent deliveries of all frontends. A recipient, a sender or an ID is enough."
		c.render(w, http.StatusOK, "trace", p)
		return
	}

	var err error
	p.Filter.Since, p.Filter.Until, err = tracePeriod(p.Since, p.Until)
	if err != nil {
		p.Headline, p.Detail = "The search failed.", "Check the dates: "+err.Error()+"."
		c.render(w, http.StatusBadRequest, "trace", p)
		return
	}

	found, err := admin.TraceMail.WithQuery(p.Filter.Values()).Do(r.Context(), c.cfg.API)
	if err != nil {
		p.Headline, p.Detail = "The search failed.", err.Error()
		c.render(w, statusOf(err), "trace", p)
		return
	}

	p.Headline, p.Detail = summarizeTrace(found)
	p.partial(found.Only, found.Missing)
	p.Notes = append(p.Notes, found.Warnings...)
	p.Found = traceTable{ID: "found", Title: "Deliveries", Rows: found.Deliveries, MayLocate: p.MayAct && p.BackendAdmin}
	p.Similar = traceTable{ID: "similar", Title: "Refused for similar addresses", Rows: found.Similar}
	p.Coverage = found.Notes
	c.render(w, http.StatusOK, "trace", p)
}

// tracePeriod reads days or times in the zone that the pages use. Either can be empty. The last day, minute or second
// is included.
func tracePeriod(first, last string) (since, until time.Time, err error) {
	since, sinceOK := traceTime(first)
	until, untilOK := traceTime(last)
	switch colons := strings.Count(last, ":"); {
	case colons == 2:
		until = until.Add(time.Second - time.Nanosecond)
	case colons == 1:
		until = until.Add(time.Minute - time.Nanosecond)
	case last != "":
		until = until.AddDate(0, 0, 1).Add(-time.Nanosecond)
	}

	switch {
	case !sinceOK || !untilOK:
		err = errors.New("write them as 2026-03-01 or 2026-03-01 14:30")
	case last != "" && until.Before(since):
		err = errors.New("the period ends before it begins")
	}
	return since, until, err
}

func traceTime(text string) (_ time.Time, ok bool) {
	for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", time.DateTime} {
		if at, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return at, true
		}
	}
	return time.Time{}, text == ""
}

func summarizeTrace(t admin.Trace) (headline, detail string) {
	results := make(map[string]int)
	for _, d := range t.Deliveries {
		results[d.Result]++
	}
	var parts []string
	for _, result := range []string{"delivered", "deferred", "refused"} {
		if n := results[result]; n > 0 {
			parts = append(parts, num(n)+" "+result)
		}
	}

	if len(t.Similar) > 0 {
		detail = "Mail for a similar address was refused: the sender may have misspelled it."
	}
	switch n, list := len(t.Deliveries), strings.Join(parts, ", "); {
	case n == 0 && t.TimedOut:
		return "The search is incomplete, and has found nothing so far.", detail
	case n == 0:
		return "No delivery was found.", detail
	case t.More:
		return fmt.Sprintf("The newest %d attempts: %s.", n, list), "Narrow the search to see older ones. " + detail
	default:
		return count(n, "attempt", "attempts") + ": " + list + ".", detail
	}
}

type locatePage struct {
	frame
	MessageID string
	Located   admin.Located
}

// locate searches a user's mail, so it is for administrators, and a POST that no link or refresh can trigger.
func (c *Console) locate(w http.ResponseWriter, r *http.Request) {
	req := admin.LocateRequest{User: r.PostFormValue("user"), MessageID: r.PostFormValue("id")}
	located, err := admin.LocateMessage.Call(r.Context(), c.cfg.API, req)
	if err != nil {
		c.refused(w, r, "The folders could not be searched.", err)
		return
	}

	p := locatePage{frame: c.frame(w, r, "Trace"), MessageID: req.MessageID, Located: located}
	p.Headline, p.Detail = "Found "+count(len(located.Copies), "copy", "copies")+" of the message.", located.Summary
	if len(located.Copies) == 0 {
		p.Headline = "The message was not found."
	}
	if len(located.Skipped) > 0 {
		p.Notes = append(p.Notes, "Not searched: "+few(located.Skipped)+".")
	}
	c.render(w, http.StatusOK, "locate", p)
}
