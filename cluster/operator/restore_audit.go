package operator

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"murder/fsm"
)

// auditAtOnce is how many records are proposed at a time, so that they share log entries.
const auditAtOnce = 64

// restoreLocks locks the users whom a backup of a lost cluster has locked, and returns their names. In the cluster that
// the backup is of, the locks stay as they are: they are newer.
func (o *Operator) restoreLocks(ctx context.Context, now, old *fsm.View, apply bool) (users []string, err error) {
	if sameHistory(now, old) {
		return nil, nil
	}
	for lock := range old.UserLocks {
		if _, locked := now.UserLock(lock.User); locked {
			continue
		}
		if users = append(users, lock.User); !apply {
			continue
		}
		if err := o.propose(ctx, fsm.LockUser{Lock: lock}); err != nil {
			return nil, fmt.Errorf("restoring the lock of %s: %w", lock.User, err)
		}
	}
	return users, nil
}

// restoreCredentials adds the revocations and token bindings of a lost cluster. A binding that was made since then stays.
func (o *Operator) restoreCredentials(ctx context.Context, now, old *fsm.View, apply bool) error {
	if sameHistory(now, old) || !apply {
		return nil
	}

	rows := slices.DeleteFunc(slices.Collect(old.Credentials), func(c fsm.Credential) bool {
		return c.State == fsm.CredentialBound && !now.MayBind(c.User, c.ID)
	})
	for part := range slices.Chunk(rows, fsm.MaxCredentialRows) {
		if err := o.propose(ctx, fsm.PutCredentials{Rows: part}); err != nil {
			return err
		}
	}
	return nil
}

// restoreAudit adds the audit records of a lost cluster. It removes none. The map matters more, so a failure is only logged.
func (o *Operator) restoreAudit(ctx context.Context, now, old *fsm.View) {
	if sameHistory(now, old) {
		return
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(auditAtOnce)
	for r := range old.AuditLog {
		if !now.Audited(r) && ctx.Err() == nil {
			group.Go(func() error { return o.propose(ctx, fsm.RecordAudit{Record: r}) })
		}
	}
	if err := group.Wait(); err != nil {
		o.log.Warn("the backup's audit log was not restored; repeat the restore on a coordinator", "err", err)
	}
}

// sameHistory reports whether a backup is an earlier state of this cluster.
func sameHistory(now, old *fsm.View) bool {
	same := func(key string) bool { return now.Setting(key) == old.Setting(key) }
	return same(fsm.SettingClusterID) && same(fsm.SettingEpoch) && old.Index() <= now.Index()
}
