package login

import (
	"context"
	"slices"
	"time"

	"murder/internal/mbox"
	"murder/internal/recent"
)

// Replication decides when an upload may be acknowledged. *syncrep.Service satisfies it.
type Replication interface {
	// Synchronous reports whether Confirm may block or fail.
	Synchronous(server mbox.Server) bool
	// Admit fails if nothing may be stored on the server now. It does not block.
	Admit(server mbox.Server) error
	// Confirm succeeds when what the server has stored may be acknowledged. It reports whether that has only one copy.
	Confirm(ctx context.Context, server mbox.Server, stored []mbox.Stored) (unprotected bool, err error)
}

// Uploads makes requests that change something wait for a synchronous replica. The zero value never waits.
type Uploads struct {
	Replication Replication
	Recent      *recent.Log // gets those that are acknowledged with one copy
}

// Upload is a request that a backend has executed.
type Upload struct {
	Server mbox.Server
	// Trees are the mailboxes in or below which it has stored content.
	Trees []mbox.Name
	// Folders are further mailboxes in which it has.
	Folders []mbox.Stored
	// Changes is what else it has changed. A request with only those needs no Admit, and is not traced.
	Changes []mbox.Stored
	// These are for murderctl trace.
	Protocol, User, Target string
	// Traced, if set, belongs to a stream. That is traced once while it has one copy, so that its frames displace no deliveries.
	Traced *bool
}

// Synchronous reports whether Admit may fail, and Confirm block or fail.
func (u Uploads) Synchronous(server mbox.Server) bool {
	return u.Replication != nil && u.Replication.Synchronous(server)
}

// Admit fails if no upload may be sent to the server now.
func (u Uploads) Admit(server mbox.Server) error {
	if !u.Synchronous(server) {
		return nil
	}
	return u.Replication.Admit(server)
}

// Confirm returns nil when the client may learn that its upload has succeeded.
func (u Uploads) Confirm(ctx context.Context, up Upload) error {
	if !u.Synchronous(up.Server) {
		return nil
	}

	stored := slices.Clone(up.Folders)
	for _, root := range up.Trees {
		stored = append(stored, mbox.Stored{Mailbox: root, Subtree: true})
	}
	unprotected, err := u.Replication.Confirm(ctx, up.Server, append(stored, up.Changes...))
	if err != nil || len(up.Trees) == 0 && len(up.Changes) > 0 {
		return err
	}

	repeated := up.Traced != nil && *up.Traced
	if up.Traced != nil {
		*up.Traced = unprotected
	}
	if unprotected && !repeated { // under no user, because it is no delivery
		u.Recent.AddDelivery("", recent.Delivery{At: time.Now(), Code: 250, Unprotected: true, Protocol: up.Protocol,
			Backend: string(up.Server), From: up.User, To: up.Target})
	}
	return nil
}
