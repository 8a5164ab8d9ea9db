package console

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"murder/cluster/admin"
)

type backupsPage struct {
	frame
	Troubles     []trouble
	Repositories []repository
	Backends     []savedBackend
	Map          []admin.NodeStatus // the nodes that save it, or might
}

type repository struct {
	admin.MailBackup
	Faults string
}

// savedBackend is a backend's part of the newest run. Node is empty if no run has it.
type savedBackend struct {
	admin.MailBackupResult
	Node, Faults string
}

// backups reads what the nodes report with their status. Listing the runs would read the repositories, which can take minutes.
func (c *Console) backups(w http.ResponseWriter, r *http.Request) {
	var (
		status                        admin.Status
		findings                      []admin.Finding
		backends                      admin.BackendList
		err, findingsErr, backendsErr error
	)
	together(
		func() { status, err = c.status.get() },
		func() { findings, findingsErr = c.findings.get() },
		func() { backends, backendsErr = c.backends.within(backendsAge) },
	)
	if err != nil {
		c.refused(w, r, "The state of the backups is unknown.", err)
		return
	}

	p := backupsPage{frame: c.frame(w, r, "Backups")}
	p.failed("The findings", findingsErr)
	p.failed("The backends", backendsErr)

	// Filtering first keeps the findings that follow from an outage, which this page does not list.
	findings = slices.DeleteFunc(slices.Clone(findings), func(f admin.Finding) bool { return f.Kind != "backup" && f.Kind != "mail-backup" })
	p.Troubles = join(c.troubles(findings, nil, status))
	faults := make(map[string][]string) // by node or backend
	for _, f := range findings {
		if f.Urgency != admin.UrgencyNote {
			faults[f.Subject] = append(faults[f.Subject], f.Verdict)
		}
	}

	for _, b := range status.MailBackups() {
		p.Repositories = append(p.Repositories, repository{b, strings.Join(faults[b.Node], ", ")})
	}
	p.Backends = savedBackends(p.Repositories, backends.Backends, faults)

	silent, informed := make(map[string]string), false
	for _, n := range status.Nodes {
		coordinator := n.Role == "coordinator"
		if coordinator && n.Error != "" {
			silent[n.ID] = n.Error
		}
		if coordinator || !n.Backup.IsZero() {
			p.Map = append(p.Map, n)
		}
		informed = informed || coordinator && n.Error == ""
	}
	p.partial("", silent)

	p.Headline, p.Detail = p.summary(informed && findingsErr == nil)
	c.render(w, http.StatusOK, "backups", p)
}

// savedBackends sorts those with faults first. It includes the backends with mailboxes that no run has seen.
func savedBackends(repositories []repository, backends []admin.Backend, faults map[string][]string) (list []savedBackend) {
	saved := make(map[string]bool)
	for _, repo := range repositories {
		for _, result := range repo.Results {
			list, saved[result.Backend] = append(list, savedBackend{MailBackupResult: result, Node: repo.Node}), true
		}
	}
	for _, b := range backends {
		if len(repositories) > 0 && b.Mailboxes > 0 && !saved[b.Server] {
			list = append(list, savedBackend{Backend: b.Server})
		}
	}

	for i, b := range list {
		list[i].Faults = strings.Join(faults[b.Backend], ", ")
	}
	slices.SortStableFunc(list, func(a, b savedBackend) int {
		return cmp.Or(cmp.Compare(b.Faults, a.Faults), cmp.Compare(a.Backend, b.Backend))
	})
	return list
}

func (p backupsPage) summary(known bool) (headline, detail string) {
	var summaries []string
	for _, repo := range p.Repositories {
		summaries = append(summaries, "Mail on "+repo.Summary(p.Now)+".")
	}
	detail = strings.Join(summaries, " ")

	switch {
	case len(p.Troubles) > 0 && p.Troubles[0].Urgency != admin.UrgencyNote:
		return sentence(p.Troubles[0].Title), detail
	case !known:
		return "The state of the backups is unknown.", detail
	case len(p.Repositories) == 0:
		return "The mail is not backed up.", ""
	case !slices.ContainsFunc(p.Backends, func(b savedBackend) bool { return b.Accounts > 0 }):
		return "No mail has been saved yet.", detail
	}
	return "No backup is late or failing.", detail
}
