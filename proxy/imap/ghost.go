package imap

import (
	"context"
	"fmt"
	"time"

	"murder/internal/brake"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A ghost is a record of a mailbox that its server does not have. Sessions report what they meet
// (suspect); one goroutine gathers the evidence, asks the server itself under our own identity, and
// reports what it lacks to package brake, which removes the record or marks it as missing. The word
// of a session alone changes nothing.

const (
	// ghostEvidence is how many sessions must have been told that a mailbox is not there.
	ghostEvidence = 2
	// ghostQueue and ghostSuspects bound the reports that wait and those that are remembered.
	ghostQueue    = 64
	ghostSuspects = 1000
	// ghostWindow is how long removals count against the brake's limit, since ghosts are met one at a time.
	ghostWindow = 24 * time.Hour
	// lookupBatch is how many mailboxes are looked up on one connection.
	lookupBatch = 500
)

// ghostSession is how a record's history names this work.
var ghostSession = mbox.Session{ID: mbox.FrontendSession, Identity: "reconciler"}

// suspect notes that a backend denies a mailbox which the map, after a barrier, places there. A mailbox
// that the user may not know of is rightly denied.
func (s *session) suspect(e mbox.Entry) {
	if !s.visible(e) {
		return
	}
	s.log().Warn("mailbox is in the map but missing on its backend", "mailbox", e.Name, "backend", e.Location.Server(), "index", e.Index)
	if s.cfg.Suspect != nil {
		s.cfg.Suspect(e)
	}
	select {
	case s.srv.ghosts <- e:
	default: // those that exist are met again
	}
}

// examineGhosts runs until ctx ends.
func (srv *Server) examineGhosts(ctx context.Context) {
	type record struct {
		name  mbox.Name
		index uint64
	}
	seen := make(map[record]int)
	removed, since := make(map[mbox.Server]int), time.Now()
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
			if time.Since(since) > ghostWindow {
				clear(removed)
				since = time.Now()
			}
			report := brake.Report{Server: e.Location.Server(), Removed: removed[e.Location.Server()], By: ghostSession}
			var result brake.Result
			var err error
			if report.Lacking, err = srv.lacking(ctx, e); err == nil {
				result, err = brake.Apply(ctx, srv.cfg.Directory, report)
			}
			removed[report.Server] += result.Removed
			srv.cfg.Logger.Warn("checked the record of a missing mailbox", "mailbox", e.Name, "backend", report.Server,
				"removed", result.Removed, "missing", result.Kept, "err", err)
		case <-ctx.Done():
			return
		}
	}
}

// lacking returns nothing if the backend has the mailbox of e. Otherwise it returns e and, if the backend lacks e's inbox or
// the top of its shared tree too, what else it lacks of that tree.
func (srv *Server) lacking(ctx context.Context, e mbox.Entry) (lacking []mbox.Entry, err error) {
	view, server := srv.cfg.Directory.View(), e.Location.Server() // before the backend is asked
	if lacking, err = srv.having(ctx, server, cyrusadmin.Absent, e); len(lacking) == 0 {
		return nil, err
	}
	root, ok := brake.Root(view, e)
	if !ok || root.Location.Server() != server {
		return lacking, nil
	}
	if gone, err := srv.having(ctx, server, cyrusadmin.Absent, root); len(gone) == 0 {
		return lacking, err
	}
	var tree []mbox.Entry
	mbox.Subtree(view, root.Name, func(below mbox.Entry) bool {
		if below.State == mbox.Active && below.Location.Server() == server {
			tree = append(tree, below)
		}
		return len(tree) < lookupBatch
	})
	more, err := srv.having(ctx, server, cyrusadmin.Absent, tree...)
	return append(lacking, more...), err
}

// lacks reports whether a server denies the mailbox of a record.
func (srv *Server) lacks(ctx context.Context, e mbox.Entry) (bool, error) {
	presence, err := srv.presence(ctx, e)
	return err == nil && presence == cyrusadmin.Absent, err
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
			srv.cfg.Logger.Info("record removed from the map", "mailbox", writes[i].Name, "outcome", v.Outcome.String(), "user", writes[i].By.Identity)
		}
		writes = writes[n:]
	}
	return nil
}
