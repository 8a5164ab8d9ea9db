package cyrushost

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"murder/internal/mbox"
)

// CopyUnits returns what Replicate must be given to copy all mailboxes, sorted: the inboxes, and each mailbox without one.
func CopyUnits(names []mbox.Name) (units []mbox.Name) {
	var ns mbox.Namespace
	users := map[mbox.UserID]bool{}
	for _, name := range names {
		if owner, _ := ns.Owner(name); name.IsInbox() {
			users[owner] = true
		}
	}

	for _, name := range names {
		if owner, _ := ns.Owner(name); name.IsInbox() || !users[owner] {
			units = append(units, name)
		}
	}
	slices.Sort(units)
	return units
}

// Replicate sends the replica what it lacks of some units. An inbox stands for its user, with flags, subscriptions and Sieve scripts.
func (t Tools) Replicate(ctx context.Context, ns mbox.Namespace, units []mbox.Name) error {
	for _, r := range syncRuns(ns, units) {
		if err := t.syncClient(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

type syncRun struct {
	args []string
	log  string // in the format of sync_log.c
}

// syncClient passes the log in an unlinked file. Cyrus opens it for writing as its own user, and cannot read it from a pipe or
// with "-f -" (sync_log.c, sync_log_reader_begin).
func (t Tools) syncClient(ctx context.Context, r syncRun) error {
	log, err := os.CreateTemp("", "murder-sync-")
	if err != nil {
		return err
	}
	defer log.Close()

	if err := os.Remove(log.Name()); err != nil {
		return err
	}
	if _, err := log.WriteAt([]byte(r.log), 0); err != nil {
		return err
	}
	if err := log.Chmod(0o666); err != nil {
		return err
	}

	_, err = run(ctx, log, t.Args("sync_client", append([]string{"-o", "-L"}, r.args...)...))
	return err
}

// syncRuns uses a log only for the quotas, which -m omits. With a log, sync_client exits with the low byte of its error, and
// that is 0 for IMAP_IOERROR (sync_client.c, do_sync_filename).
func syncRuns(ns mbox.Namespace, units []mbox.Name) (runs []syncRun) {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace
	var users, mailboxes []string
	var roots []mbox.Name
	for _, name := range units {
		// A domain's quota root is "domain!". -u copies it only if one of the user's mailboxes refers to it.
		_, local := name.Split()
		if domain := name[:len(name)-len(local)]; domain != "" && !slices.Contains(roots, domain) {
			roots = append(roots, domain)
		}

		if owner, _ := ns.Owner(name); name.IsInbox() {
			users = append(users, string(owner))
			continue
		}
		external, _ := ns.View("", true, false).External(name) // an administrator has a name for every mailbox
		mailboxes, roots = append(mailboxes, string(external)), append(roots, name)
	}

	if len(users) > 0 {
		runs = append(runs, syncRun{args: append([]string{"-u", "--"}, users...)})
	}
	if len(mailboxes) > 0 {
		runs = append(runs, syncRun{args: append([]string{"-m", "--"}, mailboxes...)})
	}
	if len(roots) > 0 {
		var quotas strings.Builder
		for _, root := range roots {
			fmt.Fprintf(&quotas, "QUOTA \"%s\"\n", escape(string(root)))
		}
		runs = append(runs, syncRun{[]string{"-R", "-f", "/dev/stdin"}, quotas.String()})
	}
	return runs
}
