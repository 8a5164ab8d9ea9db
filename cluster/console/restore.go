package console

import (
	"context"
	"net/http"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backup/mailrestore"
)

// restoreForm is a selection from the mail backups, as the browser sends it.
type restoreForm struct {
	Name, At, MessageID string
	Only, Expunged      bool
}

type restorePage struct {
	frame
	Form restoreForm
	Plan mailrestore.Report
}

func restoreFormOf(value func(string) string) restoreForm {
	return restoreForm{Name: value("name"), At: value("at"), MessageID: value("id"), Only: value("only") != "", Expunged: value("expunged") != ""}
}

func (f restoreForm) request() (mailrestore.Request, error) {
	req := mailrestore.Request{Name: f.Name, MessageID: f.MessageID, Only: f.Only, Expunged: f.Expunged}
	if f.At == "" {
		return req, nil
	}

	day, err := time.ParseInLocation(time.DateOnly, f.At, time.Local)
	if err != nil {
		return req, &admin.Error{Code: http.StatusBadRequest, Message: "write the day as 2026-03-01"}
	}
	req.At = day.AddDate(0, 0, 1).Add(-time.Nanosecond)
	return req, nil
}

// restorePlan shows what a backup would add. Its button applies that backup.
func (c *Console) restorePlan(w http.ResponseWriter, r *http.Request) {
	p := restorePage{frame: c.frame(w, r, ""), Form: restoreFormOf(r.URL.Query().Get)}
	req, err := p.Form.request()
	if err == nil {
		p.Plan, err = mailrestore.Restore.Call(r.Context(), c.cfg.API, req)
	}
	p.Title, p.Notes = "Restore from a backup", p.Plan.Notes

	code, name, messages := http.StatusOK, c.display(p.Form.Name), count(p.Plan.Messages, "message", "messages")
	switch {
	case err != nil: // with the form, because another day may help
		code, p.Headline, p.Detail = statusOf(err), "Mail of “"+name+"” cannot be restored.", err.Error()
	case p.Plan.Obstacle != "":
		p.Headline, p.Detail = messages+" of "+name+" cannot be restored yet.", p.Plan.Obstacle
	case len(p.Plan.Folders) == 0:
		p.Headline, p.Detail = name+" gets no mail from this backup.", "Choose a day before the deletion, or include deleted mail."
	default:
		p.Headline, p.Detail = "Restore "+messages+" of "+name+"?", "They keep their flags and dates. Newer mail stays, and nothing is restored twice."
	}
	c.render(w, code, "restore", p)
}

func (c *Console) restore(w http.ResponseWriter, r *http.Request) {
	var report mailrestore.Report
	req, err := restoreFormOf(r.PostFormValue).request()
	if err == nil {
		req.Apply, req.Fingerprint = true, r.PostFormValue("fingerprint")
		report, err = mailrestore.Restore.Call(context.WithoutCancel(r.Context()), c.cfg.API, req) // as for undelete
	}
	if err != nil {
		c.refused(w, r, "Restoring the mail failed.", err)
		return
	}

	p := resultPage{frame: c.frame(w, r, ""), Mailbox: string(report.Name)}
	p.Headline = "Restored " + count(report.Messages, "message", "messages") + " of " + c.display(p.Mailbox) + "."
	for _, failure := range report.Failures {
		p.Notes = append(p.Notes, "Not restored: "+failure)
	}
	p.Notes = append(p.Notes, report.Notes...)
	c.showResult(w, p)
}
