package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/diff"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
	"murder/internal/sleep"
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

// deletionTime is how long the map may keep a mailbox that Cyrus has deleted or renamed.
const deletionTime = 2 * time.Second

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
	called := time.Now()
	if err := s.resolveIDs(ctx, backend, b, unseen); err != nil {
		return "", fmt.Errorf("reading %s: %w", backend, err)
	}
	filed, err := s.readFiling(ctx, backend, b, unseen)
	if err != nil {
		return "", fmt.Errorf("reading a Sieve script on %s: %w", backend, err)
	}
	others := slices.AppendSeq(slices.Concat(filed.own, filed.names), maps.Keys(suspected.refused))
	names, large := suspectNames(s.host.State(), backend, unseen, others, filed.trees)
	if filed.anywhere {
		large = append(large, allPostable)
	}

	lacking, none, err := s.lacking(ctx, backend, b, names)
	if err == nil && none {
		err = s.checkVanished(ctx, backend, unseen)
	}
	for i := 0; i < len(large) && err == nil && len(lacking) == 0; i++ {
		lacking, err = b.checks.share(ctx, large[i], called, func() ([]mbox.Name, error) {
			lacking, _, err := s.lacking(ctx, backend, b, s.expand(backend, large[i]))
			return lacking, err
		})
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

// resolveIDs replaces a tree with its mailbox of the given ID. Before Cyrus 3.6, the search would cost more than it saves.
func (s *Service) resolveIDs(ctx context.Context, backend mbox.Server, b *barriers, unseen []mbox.Stored) error {
	var ids []string
	for _, mail := range unseen {
		if mail.ID != "" {
			ids = append(ids, mail.ID)
		}
	}
	if len(ids) == 0 {
		return nil
	}

	var folders []cyrusadmin.Folder
	err := inTurn(ctx, b.reading, func() error {
		return s.query(ctx, backend, func(ctx context.Context, client *cyrusadmin.Client) (err error) {
			if client.HasSieveFolders() {
				folders, err = client.FoldersByID(ctx, ids)
			}
			return err
		})
	})
	if _, refused := errors.AsType[*imapclient.StatusError](err); err != nil && !refused {
		return err
	}

	for _, f := range folders {
		tree := mbox.Stored{Mailbox: fsm.MoveRoot(f.Name), Subtree: true, ID: f.UniqueID}
		if i := slices.Index(unseen, tree); i >= 0 && isAt(s.host.State(), backend, f.Name) {
			unseen[i] = mbox.Stored{Mailbox: f.Name}
		}
	}
	return nil
}

// checkVanished is for a backend that has none of the compared mailboxes. Unless they were deleted or renamed, it has lost its
// list of them, and cannot replicate the mail that it has just stored.
func (s *Service) checkVanished(ctx context.Context, backend mbox.Server, unseen []mbox.Stored) error {
	inMap := func(mail mbox.Stored) bool {
		return !mail.IsChange() && !mail.Subtree && isAt(s.host.State(), backend, mail.Mailbox)
	}
	if slices.ContainsFunc(unseen, inMap) {
		sleep.For(ctx, deletionTime)
	}
	if i := slices.IndexFunc(unseen, inMap); i >= 0 {
		return fmt.Errorf("%s has lost %s", backend, unseen[i].Mailbox)
	}
	return nil
}

// suspectNames returns the mailboxes that a caller compares by itself, and the roots of the trees that are too large for that.
func suspectNames(v *fsm.View, backend mbox.Server, unseen []mbox.Stored, others, trees []mbox.Name) (names, large []mbox.Name) {
	names = slices.DeleteFunc(others, func(name mbox.Name) bool { return !isAt(v, backend, name) })
	for _, mail := range unseen {
		names = append(names, mail.Mailbox)
		switch root := fsm.MoveRoot(mail.Mailbox); {
		case mail.Delivered && root.IsInbox() && v.ClusterVersion() < fsm.Version8: // an older frontend does not name the folder
			trees = append(trees, root)
		case mail.Subtree:
			trees = append(trees, mail.Mailbox)
		}
	}

	slices.Sort(trees)
	for _, root := range slices.Compact(trees) {
		if tree := treeOf(v, root); len(tree) <= readBatch {
			names = append(names, tree...)
		} else {
			large = append(large, root)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), large
}

func treeOf(v *fsm.View, root mbox.Name) (names []mbox.Name) {
	mbox.Subtree(v, root, func(e mbox.Entry) bool {
		names = append(names, e.Name)
		return true
	})
	return names
}

// allPostable takes the place of a tree's root, and stands for a backend's postable mailboxes.
const allPostable mbox.Name = ""

func (s *Service) expand(backend mbox.Server, root mbox.Name) []mbox.Name {
	if root == allPostable {
		return postable(s.host.State(), s.admin.Namespace(), backend)
	}
	return treeOf(s.host.State(), root)
}

// sharedChecks has the comparisons of large trees that callers are waiting for.
type sharedChecks struct {
	mu     sync.Mutex
	byRoot map[mbox.Name]*sharedCheck
}

// sharedCheck is the latest comparison of a tree.
type sharedCheck struct {
	callers int           // sharedChecks.mu guards it
	turn    chan struct{} // guards the rest
	began   time.Time
	lacking []mbox.Name
}

// share compares once for all who had called when it began, so the cost does not grow with their number.
func (c *sharedChecks) share(ctx context.Context, root mbox.Name, called time.Time, compare func() ([]mbox.Name, error)) (lacking []mbox.Name, _ error) {
	check := c.count(root, 1)
	defer c.count(root, -1)

	err := inTurn(ctx, check.turn, func() (err error) {
		if check.began.After(called) {
			lacking = check.lacking
			return nil
		}

		began := time.Now()
		lacking, err = compare()
		if err == nil {
			check.began, check.lacking = began, lacking
		}
		return err
	})
	return lacking, err
}

// count adds or removes a caller. A check is dropped with its last one.
func (c *sharedChecks) count(root mbox.Name, callers int) *sharedCheck {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byRoot == nil {
		c.byRoot = map[mbox.Name]*sharedCheck{}
	}
	if c.byRoot[root] == nil {
		c.byRoot[root] = &sharedCheck{turn: make(chan struct{}, 1)}
	}

	check := c.byRoot[root]
	check.callers += callers
	if check.callers == 0 {
		delete(c.byRoot, root)
	}
	return check
}

// lacking returns the mailboxes in which the backend has mail that replication does not bring to the replica.
// It also reports whether the backend has none of those named.
func (s *Service) lacking(ctx context.Context, backend mbox.Server, b *barriers, names []mbox.Name) (_ []mbox.Name, none bool, _ error) {
	found, err := diff.Comparison{
		Test: diff.HasMail,
		Read: func(ctx context.Context, names []mbox.Name) (_, _ diff.Positions, _ error) {
			atBackend, atReplica, err := s.readBoth(ctx, backend, b, names)
			none = len(atBackend) == 0
			return atBackend, atReplica, err
		},
		Wait: func(ctx context.Context) error {
			_, err := s.pass(ctx, backend, b, ownersOf(names))
			return err
		},
	}.Run(ctx, names)
	return found.Names(), none, err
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
