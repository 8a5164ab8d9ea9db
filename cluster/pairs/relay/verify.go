package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/pairs/diff"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// A barrier shows that sync_client has processed its log, but not that a message was in it. Cyrus only writes to syslog if it
// cannot add an entry (sync_log.c, sync_log_base), logs nothing for a duplicate (lmtpd.c, deliver_mailbox), and drops some
// changes that the replica has refused (sync_support.c, split_user_mailboxes and sync_do_user).
//
// So each caller says where its mail is. The relay has normally seen that mail pass (uploads.go). Otherwise it compares those
// mailboxes on both servers, together with any that the replica has refused.

// ErrLacking means that a barrier has passed, but the replica may lack mail. The pair has been recorded as out.
var ErrLacking = errors.New("Cyrus has not replicated all changes")

// readBatch is how many mailboxes a caller reads in one turn. Callers share one connection to each server.
const readBatch = 50

// suspicions are reasons to doubt the next barrier, for all its callers. barriers.mu guards them.
type suspicions struct {
	refused map[mbox.Name]int // how often; at most maxRefused names
	lost    int               // counts the signs of lost changes that name no mailbox
	cause   string            // of the latest
}

const unwritableLog = "changes were lost on the way to its replica; check that its configdirectory is writable and not full"

func (s *suspicions) addLost(cause string) { s.lost, s.cause = s.lost+1, cause }

func (s *suspicions) addRefused(name mbox.Name) {
	switch {
	case len(s.refused) >= maxRefused && s.refused[name] == 0:
		s.addLost("its replica has refused many mailboxes")
	case s.refused == nil:
		s.refused = map[mbox.Name]int{name: 1}
	default:
		s.refused[name]++
	}
}

// clear removes those that have been dealt with, unless they have arisen again.
func (s *suspicions) clear(handled suspicions) {
	maps.DeleteFunc(s.refused, func(name mbox.Name, n int) bool { return handled.refused[name] == n })
	if s.lost == handled.lost {
		s.lost = 0
	}
}

// verify follows a barrier. It returns why the replica may lack mail, once the pair is recorded as out, or "".
func (s *Service) verify(ctx context.Context, backend mbox.Server, b *barriers, stored []mbox.Stored) (cause string, err error) {
	b.mu.Lock()
	suspected := suspicions{maps.Clone(b.suspected.refused), b.suspected.lost, b.suspected.cause}
	unseen := slices.DeleteFunc(stored, b.uploaded.has)
	b.mu.Unlock()

	switch {
	case suspected.lost > 0:
		cause = suspected.cause
	case len(unseen)+len(suspected.refused) > 0:
		cause, err = s.compareSuspects(ctx, backend, b, unseen, suspected)
		b.flushes.changes.Add(1) // it may have found mail that came after the barrier
	}
	if err == nil && cause != "" {
		err = s.cfg.Doubt(ctx, backend, cause)
	}
	if err != nil {
		return "", err
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.suspected.clear(suspected)
	return cause, nil
}

func (s *Service) compareSuspects(ctx context.Context, backend mbox.Server, b *barriers, unseen []mbox.Stored, suspected suspicions) (cause string, _ error) {
	s.metrics.comparisons.WithLabelValues(string(backend)).Inc()
	if _, err := s.host.Barrier(ctx); err != nil { // Sieve may just have created a folder
		return "", err
	}
	filed, err := s.readFiling(ctx, backend, b, unseen)
	if err != nil {
		return "", fmt.Errorf("reading a Sieve script on %s: %w", backend, err)
	}
	others := slices.AppendSeq(filed.names, maps.Keys(suspected.refused))
	names := suspectNames(s.host.State(), backend, unseen, others)

	lacking, err := s.lacking(ctx, backend, b, names)
	if err == nil && len(lacking) == 0 && filed.anywhere {
		lacking, err = s.lackingInPostable(ctx, backend, b)
	}
	if refusal, refused := errors.AsType[*imapclient.StatusError](err); refused {
		return fmt.Sprintf("%s cannot be compared: %v", admin.Few(names), refusal), nil
	}
	if err != nil || len(lacking) == 0 {
		return "", err
	}

	if slices.ContainsFunc(lacking, func(name mbox.Name) bool { return suspected.refused[name] > 0 }) {
		return fmt.Sprintf("its replica has refused mail in %s, and Cyrus has not retried that", admin.Few(lacking)), nil
	}
	return fmt.Sprintf("mail in %s was not in its sync log; check that all Cyrus services have sync_log, and that "+
		"configdirectory is writable and not full", admin.Few(lacking)), nil
}

func suspectNames(v *fsm.View, backend mbox.Server, unseen []mbox.Stored, others []mbox.Name) (names []mbox.Name) {
	for _, name := range others {
		if e, _ := v.Get(name); e.Location.Server() == backend && !v.InDeletedTree(name) {
			names = append(names, name)
		}
	}
	add := func(e mbox.Entry) bool {
		names = append(names, e.Name)
		return true
	}
	for _, mail := range unseen {
		names = append(names, mail.Mailbox)
		if root := fsm.MoveRoot(mail.Mailbox); mail.Delivered && root.IsInbox() {
			mbox.Subtree(v, root, add)
		} else if mail.Subtree {
			mbox.Subtree(v, mail.Mailbox, add)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// lacking returns the mailboxes in which the backend has mail that replication does not bring to the replica.
func (s *Service) lacking(ctx context.Context, backend mbox.Server, b *barriers, names []mbox.Name) ([]mbox.Name, error) {
	found, err := diff.Comparison{
		Test: diff.HasMail,
		Read: func(ctx context.Context, names []mbox.Name) (_, _ diff.Positions, _ error) {
			return s.readBoth(ctx, backend, b, names)
		},
		Wait: func(ctx context.Context) error {
			_, err := s.pass(ctx, backend, b, ownersOf(names))
			return err
		},
	}.Run(ctx, names)
	return found.Names(), err
}

// ownersOf makes a barrier wait for the owners of some mailboxes, without logging those.
func ownersOf(names []mbox.Name) (list []mbox.Stored) {
	for _, name := range names {
		list = append(list, mbox.Stored{Mailbox: fsm.MoveRoot(name), Subtree: true})
	}
	return slices.Compact(list)
}

// readBoth reads each mailbox on the backend first.
func (s *Service) readBoth(ctx context.Context, backend mbox.Server, b *barriers, names []mbox.Name) (atBackend, atReplica diff.Positions, _ error) {
	replica, active := Target(s.host.State(), backend)
	if !active {
		return nil, nil, errInactive
	}

	atBackend, atReplica = diff.Positions{}, diff.Positions{}
	for batch := range slices.Chunk(names, readBatch) {
		err := inTurn(ctx, b.reading, func() error {
			if err := s.readPositions(ctx, backend, batch, atBackend); err != nil {
				return err
			}
			return s.readPositions(ctx, replica, batch, atReplica)
		})
		if err != nil {
			return nil, nil, err
		}
	}
	return atBackend, atReplica, nil
}

// inTurn runs work while it holds the only place in turn.
func inTurn(ctx context.Context, turn chan struct{}, work func() error) error {
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return errLate
	}
	defer func() { <-turn }()
	return work()
}

func (s *Service) readPositions(ctx context.Context, server mbox.Server, names []mbox.Name, found diff.Positions) error {
	err := s.query(ctx, server, func(ctx context.Context, client *cyrusadmin.Client) error {
		positions, err := diff.Read(ctx, client, names)
		maps.Copy(found, positions)
		return err
	})
	if err != nil {
		return fmt.Errorf("reading %s: %w", server, err)
	}
	return nil
}
