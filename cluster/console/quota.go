package console

import (
	"fmt"
	"net/http"

	"murder/cluster/admin"
	"murder/cluster/backends/provision"
)

func (c *Console) setQuota(w http.ResponseWriter, r *http.Request) {
	req := provision.QuotaRequest{Name: r.PostFormValue("name"), Shared: r.PostFormValue("shared") != "", Limit: r.PostFormValue("limit")}
	report, err := admin.Call[provision.QuotaReport](r.Context(), c.cfg.API, http.MethodPost, provision.PathQuota, req)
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
