package imap

import (
	"context"
	"errors"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Delegate runs the commands that need an administrator, on backends where our identity is none.
type Delegate interface {
	// Lookup returns what the backend has under each name.
	Lookup(ctx context.Context, server mbox.Server, names []mbox.Name) ([]cyrusadmin.Presence, error)
	CreateInbox(ctx context.Context, server mbox.Server, inbox mbox.Name) error
	CarryAnnotations(ctx context.Context, from, to mbox.Name, uids []uint32) (found bool, err error)
}

// lookup asks a backend about the mailboxes of records. After an error some of the results are Unknown.
func (srv *Server) lookup(ctx context.Context, server mbox.Server, records ...mbox.Entry) ([]cyrusadmin.Presence, error) {
	found := make([]cyrusadmin.Presence, len(records))
	return found, srv.asAdmin(ctx, server, func(ctx context.Context, admin *cyrusadmin.Client) (unseen error) {
		for i, e := range records {
			var err error
			switch found[i], err = admin.Lookup(ctx, e.Name); {
			case err == nil:
			case !errors.Is(err, cyrusadmin.ErrNotAdmin) && !errors.Is(err, cyrusadmin.ErrTooOld):
				return err
			case unseen == nil: // if the delegate fails too, later mailboxes may still be visible to us
				failure := srv.delegateLookup(ctx, server, records[i:], found[i:])
				if failure == nil {
					return nil
				}
				unseen = errors.Join(err, failure)
			}
		}
		return unseen
	})
}

func (srv *Server) delegateLookup(ctx context.Context, server mbox.Server, records []mbox.Entry, found []cyrusadmin.Presence) error {
	if srv.cfg.Delegate == nil {
		return cyrusadmin.ErrNoIdentity
	}
	names := make([]mbox.Name, len(records))
	for i, e := range records {
		names[i] = e.Name
	}
	results, err := srv.cfg.Delegate.Lookup(ctx, server, names)
	copy(found, results)
	return err
}

// having returns the records for which a backend reports the wanted presence. With an error the list may be incomplete.
func (srv *Server) having(ctx context.Context, server mbox.Server, want cyrusadmin.Presence, records ...mbox.Entry) (list []mbox.Entry, err error) {
	found, err := srv.lookup(ctx, server, records...)
	for i, presence := range found {
		if presence == want {
			list = append(list, records[i])
		}
	}
	return list, err
}

// presence asks the server of a record whether it has the mailbox.
func (srv *Server) presence(ctx context.Context, e mbox.Entry) (cyrusadmin.Presence, error) {
	found, err := srv.lookup(ctx, e.Location.Server(), e)
	return found[0], err
}
