package backendjoin

import (
	"context"
	"fmt"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/backends/enroll"
)

// hostProblems runs before the token is used, and again once Cyrus runs with the new files.
func (j *Join) hostProblems(ctx context.Context) []string {
	return slices.Concat(j.accessProblems(ctx), j.saslProblems(ctx), j.directoryProblems(ctx))
}

// Verify returns why the server is unusable after Apply, as far as backend check cannot see that. checkPassed is its result.
func (j *Join) Verify(ctx context.Context, checkPassed bool) ([]string, error) {
	j.running = true
	problems := j.hostProblems(ctx)

	// The operator may have removed the cause a moment ago. With a token, Apply has waited.
	if j.Site.Pending && j.cluster == nil && checkPassed {
		if err := j.awaitAdmission(ctx); err != nil {
			return nil, err
		}
	}
	site, err := j.readSite(ctx, j.want.Name)
	if err != nil {
		return nil, err
	}

	adopted := 0
	if j.conf.Option("mupdate_server") == "" { // later, the host also has copies that are not in the map
		adopted = len(j.mailboxes)
	}
	if problem := admissionProblem(site, adopted); problem != "" {
		problems = append(problems, problem+". Look for murderpush and ctl_mboxlist in the mail log. To retry, run: systemctl restart "+admin.ShellWord(j.o.Unit))
	}
	return problems, nil
}

// admissionProblem allows for mailboxes that users have deleted meanwhile.
func admissionProblem(site enroll.Site, adopted int) string {
	switch {
	case site.Pending:
		return "The server is still pending; murderctl backend list on a coordinator says why"
	case 2*site.Mailboxes < adopted:
		return fmt.Sprintf("The map has only %d of this server's %s", site.Mailboxes, admin.Count(adopted, "mailbox"))
	}
	return ""
}
