package imap

import (
	"context"
	"fmt"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A ghost is a record of a mailbox that its server does not have. Sessions report what they meet
// (suspect); one goroutine gathers the evidence, asks the server itself under our own identity, and
// takes the record off the map if nobody has touched it since. The word of a session alone never
// removes anything.

const (
	// ghostEvidence is how many sessions must have been told that a mailbox is not there.
	ghostEvidence = 2
	// ghostQueue and ghostSuspects bound the reports that wait and those that are remembered.
	ghostQueue    = 64
	ghostSuspects = 1000
)

// suspect notes that a backend denies a mailbox which the map, after a barrier, places there. A mailbox
// that the user may not know of is rightly denied.
func (s *session) suspect(e mbox.Entry) {
	if !s.visible(e) {
		return
	}
	s.log().Warn("backend lacks a mailbox of the map", "mailbox", e.Name, "backend", e.Location.Server(), "index", e.Index)
	select {
	case s.srv.ghosts <- e:
	default: // those that exist are met again
	}
}

// reconcile runs until ctx ends.
func (srv *Server) reconcile(ctx context.Context) {
	type record struct {
		name  mbox.Name
		index uint64
	}
	seen := make(map[record]int)
	for {
		select {
		case e := <-srv.ghosts:
			r := record{e.Name, e.Index}
			if seen[r]++; seen[r] < ghostEvidence {
				if len(seen) > ghostSuspects {
					clear(seen)
				}
				continue
			}
			delete(seen, r)
			gone, err := srv.lacks(ctx, e)
			if gone {
				err = srv.takeOff(ctx, []mbox.Write{{Kind: mbox.Remove, Name: e.Name, IfIndex: e.Index,
					By: mbox.Session{ID: "imap-reconciler", Identity: "reconciler"}}})
			}
			srv.cfg.Logger.Warn("record without a mailbox examined", "mailbox", e.Name, "backend", e.Location.Server(), "gone", gone, "err", err)
		case <-ctx.Done():
			return
		}
	}
}

// lacks reports whether a server denies the mailbox of a record.
func (srv *Server) lacks(ctx context.Context, e mbox.Entry) (bool, error) {
	presence, err := srv.presence(ctx, e)
	return err == nil && presence == cyrusadmin.Absent, err
}

// presence asks the server of a record whether it has the mailbox.
func (srv *Server) presence(ctx context.Context, e mbox.Entry) (presence cyrusadmin.Presence, err error) {
	err = srv.asAdmin(ctx, e.Location.Server(), func(ctx context.Context, admin *cyrusadmin.Client) error {
		presence, err = admin.Lookup(ctx, e.Name)
		return err
	})
	return presence, err
}

// asAdmin connects to a server under our own identity and calls run. Once connected, only the timeout interrupts it.
func (srv *Server) asAdmin(ctx context.Context, server mbox.Server, run func(context.Context, *cyrusadmin.Client) error) error {
	c, err := srv.connect(ctx, server, "", "")
	if err != nil {
		return err
	}
	defer c.Net.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), srv.cfg.Limits.BackendReply)
	defer cancel()
	return run(ctx, cyrusadmin.New(c.Conn, srv.cfg.Namespace))
}

// takeOff removes records, each only if it is as it was seen.
func (srv *Server) takeOff(ctx context.Context, writes []mbox.Write) error {
	ctx, cancel := context.WithTimeout(ctx, srv.cfg.Limits.Barrier)
	defer cancel()
	for len(writes) > 0 {
		n := min(len(writes), 100)
		verdicts, err := srv.cfg.Directory.Write(ctx, writes[:n])
		if err != nil {
			return fmt.Errorf("removing %s and %d others: %w", writes[0].Name, len(writes)-1, err)
		}
		for i, v := range verdicts {
			srv.cfg.Logger.Info("record taken off the map", "mailbox", writes[i].Name, "outcome", v.Outcome.String(), "user", writes[i].By.Identity)
		}
		writes = writes[n:]
	}
	return nil
}
