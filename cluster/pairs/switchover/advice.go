package switchover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// maxArguments limits the bytes of names in a printed command, because a job truncates its error and its warning.
const maxArguments = 200

// differenceError names mailboxes that replication has not made equal.
type differenceError struct {
	names    []mbox.Name
	from, to mbox.Server
	next     admin.Step
}

func (e *differenceError) Error() string {
	return fmt.Sprintf("%d mailboxes differ between %s and %s (%s). Before you repeat the switchover, %s",
		len(e.names), e.from, e.to, examples(e.names), e.next)
}

// explainDifferences deals first with the mailboxes that only the replica has, because sync_client could delete them.
func (w *worker) explainDifferences(ctx context.Context, p pair, names, onlyOnReplica []mbox.Name) error {
	slices.Sort(onlyOnReplica)
	for _, name := range names {
		if _, found := slices.BinarySearch(onlyOnReplica, name); found {
			next := admin.Do("review the copy that is not in the map").
				Run(admin.Suggest("mailbox delete-copy", name, "--at", admin.ShellWord(w.To)))
			return &differenceError{names, w.From, w.To, next}
		}
	}

	naming, err := p.backend.Naming(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", w.From, err)
	}
	next := admin.Do("run on " + string(w.From)).Run(syncOwners(p.backend.Namespace(), naming, names))
	return &differenceError{names, w.From, w.To, next}
}

// syncOwners returns the command that copies the mailboxes' users or, if all are shared, the mailboxes themselves.
func syncOwners(ns mbox.Namespace, naming cyrusadmin.Naming, names []mbox.Name) string {
	var users []string
	for _, name := range names {
		if owner, ok := ns.Owner(name); ok {
			users = append(users, string(owner))
		}
	}
	if len(users) == 0 {
		return syncMailboxes(naming, names)
	}
	return syncCommand("-u", slices.Compact(users))
}

// Cyrus: sync_client.c, main, reads names in the administrator's namespace.
func syncMailboxes(naming cyrusadmin.Naming, names []mbox.Name) string {
	var external []string
	for _, name := range names {
		external = append(external, string(naming.External(name)))
	}
	return syncCommand("-m", external)
}

// syncCommand has as many of the names as fit.
func syncCommand(mode string, names []string) string {
	var words []string
	size := 0
	for _, name := range names {
		if word := admin.ShellWord(name); size+len(word) <= maxArguments {
			words, size = append(words, word), size+len(word)+1
		}
	}
	return admin.CyrusCommand("sync_client", "-L", mode, "--", cmp.Or(strings.Join(words, " "), "NAME"))
}
