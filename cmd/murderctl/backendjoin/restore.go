package backendjoin

import (
	"cmp"
	"fmt"

	"murder/cluster/admin"
)

// wiped reports whether the host is empty, and the operator knows that.
func (j *Join) wiped() bool { return j.o.MailLost && !j.host.HasMail }

// AwaitsRestore reports whether the server is to get its mail from a backup, directly or through its backend.
func (j *Join) AwaitsRestore() bool {
	return j.wiped() && !j.Site.Fenced && (j.Site.Mailboxes > 0 || j.Site.Primary != "")
}

// restoreNotes is for an operator who has forgotten that a failover has exchanged the roles.
func (j *Join) restoreNotes() []string {
	if !j.AwaitsRestore() || j.Site.Primary == "" {
		return nil
	}
	return []string{fmt.Sprintf("%s joins as the replica. %s had the users last, so the mail is restored there.", j.Site.Cyrus.Name, j.Site.Primary)}
}

// StepsToRestore returns what is left to do for a server that AwaitsRestore.
func (j *Join) StepsToRestore() []string {
	backend := admin.ShellWord(cmp.Or(string(j.Site.Primary), j.Site.Cyrus.Name))
	restore := "on a coordinator: murderctl backup mail restore --backend " + backend + " --to " + backend
	partner := cmp.Or(j.Site.Primary, j.Site.Replica)
	if partner == "" {
		return []string{restore}
	}

	token := admin.Suggest("backend token", partner)
	if partner == j.Site.Replica {
		token = admin.Suggest("backend token", partner, "--replica-of", backend)
	}
	return []string{
		fmt.Sprintf("unless %s has joined again, on a coordinator: %s", partner, token),
		fmt.Sprintf("with that token, on %s: murderctl backend join TOKEN --mail-lost --yes", partner),
		"once both servers have joined, " + restore,
	}
}
