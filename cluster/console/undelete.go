package console

import (
	"context"
	"net/http"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/undelete"
)

// maxPlanRows bounds the folders that a plan lists.
const maxPlanRows = 200

type undeletePage struct {
	frame
	Name    string // as requested
	Plan    undelete.Report
	Rows    []undelete.Folder
	Command string
}

// undeletePlan shows what would be restored. Its button applies exactly that plan.
func (c *Console) undeletePlan(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), userTimeout)
	defer cancel()

	name := r.URL.Query().Get("name")
	plan, err := undelete.Undelete.Call(ctx, c.cfg.API, undelete.Request{Name: name})
	if err != nil {
		c.refused(w, r, "“"+c.display(name)+"” cannot be undeleted.", err)
		return
	}

	p := undeletePage{frame: c.frame(w, r, ""), Name: name, Plan: plan, Command: admin.Suggest("mailbox undelete", name)}
	p.Rows = plan.Folders[:min(len(plan.Folders), maxPlanRows)]
	p.Title, p.Headline = "Undelete", "Undelete "+count(len(plan.Folders), "folder", "folders")+" of "+c.display(plan.Name)+"?"
	p.Detail, p.Notes = "Nothing is overwritten.", plan.Notes
	c.render(w, http.StatusOK, "undelete", p)
}

func (c *Console) undelete(w http.ResponseWriter, r *http.Request) {
	// Thousands of folders take minutes, and closing the tab must not leave a user with half of them. The route has a time limit.
	ctx := context.WithoutCancel(r.Context())

	req := undelete.Request{Name: r.PostFormValue("name"), Apply: true, Fingerprint: r.PostFormValue("fingerprint")}
	report, err := undelete.Undelete.Call(ctx, c.cfg.API, req)
	if err != nil {
		c.refused(w, r, "Undeleting failed.", err)
		return
	}

	p := resultPage{frame: c.frame(w, r, ""), Mailbox: report.Name}
	p.Headline = "Restored " + count(len(report.Folders), "folder", "folders") + " of " + c.display(report.Name) + "."
	p.Notes = report.Notes
	c.showResult(w, p)
}
