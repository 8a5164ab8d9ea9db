package console

import (
	"fmt"
	"net/http"
	"time"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/provision"
)

func (c *Console) setQuota(w http.ResponseWriter, r *http.Request) {
	req := provision.QuotaRequest{Name: r.PostFormValue("name"), Shared: r.PostFormValue("shared") != "", Limit: r.PostFormValue("limit")}
	report, err := provision.SetQuota.Call(r.Context(), c.cfg.API, req)
	if err != nil {
		c.refused(w, r, "Setting the quota failed.", err)
		return
	}

	p := resultPage{frame: c.frame(w, r, ""), Mailbox: string(report.Name)}
	p.Headline = fmt.Sprintf("The quota of %s is now %s.", c.display(p.Mailbox), provision.FormatKiB(report.LimitKiB))
	if report.LimitKiB < 0 {
		p.Headline = c.display(p.Mailbox) + " now has no quota."
	}
	p.Detail = fmt.Sprintf("In use: %s. Previous quota: %s.", provision.FormatKiB(report.UsedKiB), provision.FormatKiB(report.PreviousKiB))
	p.Notes = report.Notes
	c.showResult(w, p)
}

type quotasPage struct {
	frame
	admin.NearQuota
}

func (c *Console) quotaList(w http.ResponseWriter, r *http.Request) {
	near, err := c.quotas.get()
	if err != nil {
		c.refused(w, r, "The leader did not list the quotas. Each user's page shows theirs.", err)
		return
	}

	p := quotasPage{c.frame(w, r, "Quotas"), near}
	w.Header().Del("Refresh") // a forgotten tab would repeat the scans all day
	p.Toggle = ""

	var running []string
	var oldest time.Time
	for _, b := range near.Backends {
		if b.Error != "" {
			p.Notes = append(p.Notes, "The list may be incomplete or outdated for "+b.Server+": "+sentence(admin.BriefError(b.Error)))
		}
		if b.Running {
			running = append(running, b.Server)
		}
		if !b.Finished.IsZero() && (oldest.IsZero() || b.Finished.Before(oldest)) {
			oldest = b.Finished
		}
	}
	if len(running) > 0 {
		p.Notes = append(p.Notes, "Still reading "+few(running)+". Refresh in a moment.")
	}

	switch {
	case near.Count > 0:
		p.Headline = count(near.Count, "user is", "users are") + " near or over their quota."
	case len(p.Notes) > 0:
		p.Headline = "No user near their quota has been found so far."
	default:
		p.Headline = "No user is near their quota."
	}
	p.Detail = fmt.Sprintf("Users are listed from %d %% of their storage.", admin.NearQuotaPercent)
	if !oldest.IsZero() {
		p.Detail += " Those who reached that after " + c.when(oldest) + " may be missing."
	}
	c.render(w, http.StatusOK, "quotas", p)
}
