package backendcheck

import (
	"context"
	"maps"
	"slices"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// spoolSample is how many mailboxes of a partition must fail to open, if it has that many.
const spoolSample = 20

// Spool tests that one of Mailboxes opens on each partition. It needs an administrator, and reads no message.
//
// Cyrus starts without its partitions, accepts logins and lists their mailboxes. sync_support.c, sync_get_mailboxes, omits
// those that it cannot open.
func (t Target) Spool(ctx context.Context) Result {
	const check = "spool"
	samples := make(map[string][]mbox.Name)
	for e := range t.Mailboxes {
		server, partition := e.Location.Split()
		if server == t.Server && e.State == mbox.Active && !e.Missing && len(samples[partition]) < spoolSample && !t.Namespace.IsDeleted(e.Name) {
			samples[partition] = append(samples[partition], e.Name)
		}
	}
	if len(samples) == 0 {
		return result(check, Skipped, "the backend has no mailboxes")
	}
	var opened, failed []string
	err := t.connect(ctx, "", func(ctx context.Context, c *imapclient.Conn) error {
		admin := cyrusadmin.New(c, t.Namespace)
		for _, partition := range slices.Sorted(maps.Keys(samples)) {
			switch opens, listed, err := openAny(ctx, admin, samples[partition]); {
			case err != nil:
				return err
			case opens:
				opened = append(opened, partition)
			case listed: // otherwise the map is wrong, which reconciliation reports
				failed = append(failed, partition)
			}
		}
		return nil
	})
	switch {
	case len(failed) > 0:
		return result(check, Problem, "no sampled mailbox opens on partition %s, so its users cannot read or receive mail: "+
			"check that it is mounted and that Cyrus may read it, and see Cyrus's log", strings.Join(failed, ", "))
	case err != nil:
		return result(check, Skipped, "%v", err)
	case len(opened) == 0:
		return result(check, Skipped, "the backend lists none of the sampled mailboxes")
	}
	return result(check, OK, "mailboxes open on partition %s", strings.Join(opened, ", "))
}

// openAny reports whether one of the mailboxes opens, or else whether the backend lists one.
func openAny(ctx context.Context, admin *cyrusadmin.Client, names []mbox.Name) (opens, listed bool, err error) {
	for _, name := range names {
		if folders, err := admin.States(ctx, []mbox.Name{name}); err != nil || len(folders) > 0 {
			return err == nil, listed, err
		}
		presence, err := admin.Lookup(ctx, name)
		if err != nil {
			return false, false, err
		}
		listed = listed || presence == cyrusadmin.Present
	}
	return false, listed, nil
}
