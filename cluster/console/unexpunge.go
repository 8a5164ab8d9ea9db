package console

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/provision"
)

// minuteField is the format of the form's times.
const minuteField = "2006-01-02 15:04"

// unexpungeForm is a selection of deleted messages, as the browser sends it.
type unexpungeForm struct {
	Name, Since, Until string
	Shared, Only       bool
}

type unexpungePage struct {
	frame
	Form    unexpungeForm
	Plan    provision.UnexpungeReport
	Folders int // the plan lists only the first ones
}

func (c *Console) unexpungeFormOf(value func(string) string) unexpungeForm {
	yesterday := c.cfg.Now().Add(-24 * time.Hour).Local().Format(minuteField)
	return unexpungeForm{Name: value("name"), Since: cmp.Or(value("since"), yesterday), Until: value("until"),
		Shared: value("shared") != "", Only: value("only") != ""}
}

func (f unexpungeForm) request() (req provision.UnexpungeRequest, err error) {
	req = provision.UnexpungeRequest{Name: f.Name, Shared: f.Shared, Only: f.Only}
	req.Since, err = time.ParseInLocation(minuteField, f.Since, time.Local)
	if err == nil && f.Until != "" {
		req.Until, err = time.ParseInLocation(minuteField, f.Until, time.Local)
		req.Until = req.Until.Add(time.Minute - time.Second) // the whole minute
	}
	if err != nil {
		return req, &admin.Error{Code: http.StatusBadRequest, Message: "write times as 2026-03-01 14:30"}
	}
	return req, nil
}

// unexpungePlan shows what would be restored. Its button applies exactly that plan.
func (c *Console) unexpungePlan(w http.ResponseWriter, r *http.Request) {
	p := unexpungePage{frame: c.frame(w, r, ""), Form: c.unexpungeFormOf(r.URL.Query().Get)}
	req, err := p.Form.request()
	if err == nil {
		p.Plan, err = provision.Unexpunge.Call(r.Context(), c.cfg.API, req)
	}
	p.Title, p.Notes, p.Folders = "Restore messages", p.Plan.Notes, len(p.Plan.Folders)
	p.Plan.Folders = p.Plan.Folders[:min(p.Folders, maxPlanRows)]

	code, name, messages := http.StatusOK, c.display(p.Form.Name), count(p.Plan.Messages, "message", "messages")
	switch {
	case err != nil: // with the form, because another period may help
		code, p.Headline, p.Detail = statusOf(err), "Messages of “"+name+"” cannot be restored.", err.Error()
	case p.Plan.Obstacle != "":
		p.Headline, p.Detail = messages+" of "+name+" cannot be restored yet.", p.Plan.Obstacle
	case p.Plan.Messages == 0:
		p.Headline = name + " has no mail to restore from this period."
	default:
		p.Headline, p.Detail = "Restore "+messages+" of "+name+"?", "They keep their flags and dates. Nothing is restored twice."
	}
	c.render(w, code, "unexpunge", p)
}

func (c *Console) unexpunge(w http.ResponseWriter, r *http.Request) {
	ctx := context.WithoutCancel(r.Context()) // as for undelete

	var report provision.UnexpungeReport
	req, err := c.unexpungeFormOf(r.PostFormValue).request()
	if err == nil {
		req.Apply, req.Fingerprint = true, r.PostFormValue("fingerprint")
		report, err = provision.Unexpunge.Call(ctx, c.cfg.API, req)
	}
	if err != nil {
		c.refused(w, r, "Restoring the messages failed.", err)
		return
	}

	p := resultPage{frame: c.frame(w, r, ""), Mailbox: string(report.Name)}
	p.Headline = "Restored " + count(report.Messages, "message", "messages") + " of " + c.display(p.Mailbox) + "."
	p.Notes = report.Notes
	c.showResult(w, p)
}
