package recovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairjob"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// workers is how many users are recovered at a time. Most of the time goes to waiting for the backends' disks.
const workers = 4

// worker recovers one user after another.
type worker struct {
	*recovery
	pairs   map[mbox.Server]*cyrussync.Pair
	journal *transfer // nil until it is needed
}

func (r *recovery) newWorker() *worker {
	return &worker{recovery: r, pairs: map[mbox.Server]*cyrussync.Pair{}}
}

// users recovers the roots that follow the checkpoint. Results are counted in order, so that the checkpoint skips no user.
func (r *recovery) users(ctx context.Context, roots map[string]mbox.Name) error {
	todo := slices.DeleteFunc(slices.Sorted(maps.Keys(roots)), func(key string) bool { return key <= r.After })
	r.Users = r.Checked + len(todo)
	if err := r.save(pairjob.StepRecovering); err != nil {
		return err
	}
	var names []mbox.Name
	for _, key := range todo {
		names = append(names, roots[key])
	}
	unchanged, err := r.rejoinInBatches(ctx, names)
	if err != nil {
		return err
	}

	results := make([]chan error, len(todo))
	for i := range results {
		results[i] = make(chan error, 1)
	}
	var next atomic.Int64
	var wg sync.WaitGroup
	stop := func() { next.Store(int64(len(todo))) }
	defer wg.Wait()
	defer stop()
	for range workers {
		wg.Go(func() {
			w := r.newWorker()
			defer w.disconnect()
			for i := int(next.Add(1)) - 1; i < len(todo); i = int(next.Add(1)) - 1 {
				var err error
				if !unchanged[names[i]] {
					err = w.recoverUser(ctx, names[i], nil)
				}
				if results[i] <- err; isRefusal(err) {
					w.disconnect()
				} else if err != nil {
					stop()
				}
			}
		})
	}
	saved := time.Now()
	for i, key := range todo {
		if err := <-results[i]; isRefusal(err) {
			r.leave(roots[key], err)
		} else if err != nil {
			return fmt.Errorf("recovering %s: %w", roots[key], err)
		}
		if r.Checked, r.After = r.Checked+1, key; r.messages.Load()+r.mailboxes.Load()+r.resent.Load() > 0 || time.Since(saved) > time.Second {
			if err := r.save(pairjob.StepRecovering); err != nil {
				return err
			}
			saved = time.Now()
		}
	}
	return nil
}

// leave records that a user's data stays on the old backend. A user who is only blocked is not the one that FirstLeft names,
// if another has a reason of its own.
func (r *recovery) leave(root mbox.Name, why error) {
	obstacle, blocked := errors.AsType[inTheWay](why)
	if blocked {
		root = obstacle.copied
	}
	if blocked || errors.Is(why, errNameFreed) {
		r.blocked++
	} else if r.blocked == r.Left {
		r.FirstLeft = ""
	}

	r.host.Log.Warn("data stays on the returned backend", "backend", r.Backend, "mailbox", root, "err", why)
	if errors.Is(why, errLost) {
		r.Lost++
	}
	reason := fmt.Sprintf("%.1000s", strings.TrimSuffix(why.Error(), seeRunbook))
	r.kept.add(r.Backend, r.task.Job.ID, r.Left, Kept{Name: string(root), Reason: reason, Steps: r.stepsFor(r.host.State(), root, why)})
	r.Left, r.FirstLeft = r.Left+1, cmp.Or(r.FirstLeft, fitCheckpoint(fmt.Sprintf("%.100s: %.600s", root, why)))
}

// fitCheckpoint shortens a text until its JSON leaves room for the other fields of a checkpoint.
func fitCheckpoint(text string) string {
	for ; ; text = text[:len(text)*9/10] {
		text = strings.ToValidUTF8(text, "")
		if encoded, err := json.Marshal(text); err != nil || len(encoded) <= fsm.MaxJobText*3/4 {
			return text
		}
	}
}

// roots returns the users and shared mailboxes of the old backend by their sortKey.
func (r *recovery) roots(listed []mbox.Name) map[string]mbox.Name {
	v, roots := r.host.State(), map[string]mbox.Name{}
	r.listed, r.missing = map[mbox.Name][]mbox.Name{}, map[mbox.Name][]mbox.Entry{}
	for _, name := range listed {
		if cyrussync.IsProbe(name) {
			r.probes = append(r.probes, name)
			continue
		}
		root := fsm.MoveRoot(name)
		r.listed[root], roots[sortKey(root)] = append(r.listed[root], name), root
		if all := r.listed[root]; name == root {
			all[0], all[len(all)-1] = name, all[0]
		}
	}
	for _, e := range pairjob.RecordsAt(v, r.Backend) {
		root := fsm.MoveRoot(e.Name)
		r.missing[root], roots[sortKey(root)] = append(r.missing[root], e), root
	}
	return roots
}

// refusal is why one user cannot be recovered. Unlike a lost connection, it does not stop the others.
type refusal string

func (r refusal) Error() string { return string(r) }

const (
	errUnmapped  refusal = "it was deleted or renamed" + seeRunbook
	errReused    refusal = "the name now belongs to another mailbox" + seeRunbook
	errRebuilt   refusal = "reconstruct has rebuilt its index, or " + errReused
	errMoving    refusal = "it is being moved; repeat the command afterwards"
	errReceiving refusal = "it still receives mail there; stop the MTA that delivers it, and repeat the command"
)

func isRefusal(err error) bool {
	if errors.Is(err, cyrussync.ErrReplicating) || errors.Is(err, cyrussync.ErrSameServer) {
		return false
	}
	_, ours := errors.AsType[refusal](err)
	return ours || cyrussync.IsRefusal(err) || slices.ContainsFunc([]error{cyrussync.ErrRefused,
		cyrussync.ErrForeignCopy, cyrussync.ErrNotAtSource, cyrussync.ErrCopyChanged, cyrussync.ErrKept}, func(known error) bool { return errors.Is(err, known) })
}

// home returns the backend that has a user now or, if the replica lacked the user, the one that shall.
func (r *recovery) home(root mbox.Name) (mbox.Server, error) {
	v := r.host.State()
	e, exists := v.Get(root)
	home := e.Location.Server()
	if home == r.Backend {
		home = lastSuccessor(v, r.Backend)
	}
	switch {
	case !exists:
		return "", errUnmapped
	case beingMoved(v, root) || e.State != mbox.Active && e.Location.Server() != r.Backend:
		return "", errMoving
	case v.Standby(home):
		return "", refusal(string(home) + " is out of service")
	}
	return home, nil
}

// beingMoved reports whether a move could miss a change to a root. One that has failed before its switch does not count: it may
// be waiting for a return, and its retry copies again.
func beingMoved(v *fsm.View, root mbox.Name) bool {
	m, open := v.MoveOf(root)
	item, _ := v.JobItem(m.ID)
	stopped := item.State == fsm.ItemFailed && !m.Held && (m.Step == "" || m.Step == fsm.MoveCopying || m.Step == fsm.MoveHolding)
	return open && m.Started && !stopped
}

// successors returns a backend and those that have replaced it, in the order of their failovers.
func successors(v *fsm.View, server mbox.Server) (chain []mbox.Server) {
	for ; server != "" && !slices.Contains(chain, server); server = v.Pair(server).Replacement() {
		if chain = append(chain, server); !v.Fenced(server) {
			break
		}
	}
	return chain
}

func lastSuccessor(v *fsm.View, server mbox.Server) mbox.Server {
	chain := successors(v, server)
	return chain[len(chain)-1]
}

// ofOtherOwner returns the records on the old backend below an inbox that is in use elsewhere.
func (r *recovery) ofOtherOwner(root mbox.Name, home mbox.Server) []mbox.Entry {
	if inbox, _ := r.host.State().Get(root); inbox.Location.Server() != home {
		return nil
	}
	return r.missing[root]
}

func (r *recovery) rescue(ctx context.Context, p *cyrussync.Pair, root mbox.Name) error {
	rescued, err := p.Rescue(ctx, r.failover, root, false)
	if err == nil && rescued.Messages > 0 {
		_, err = r.host.Barrier(ctx) // for rescueFolders
	}
	return r.count(root, rescued, err)
}

// rescueFolders returns a user's folders that may have recovered mail, although the old backend has none of that name.
func rescueFolders(v *fsm.View, root mbox.Name) (names []mbox.Name) {
	if !root.IsInbox() {
		return nil
	}
	mbox.Subtree(v, root, func(e mbox.Entry) bool {
		if cyrussync.IsRescueFolder(e.Name) {
			names = append(names, e.Name)
		}
		return true
	})
	return names
}

// rescueRenamed recovers the late mail of a user who has been renamed since the failover. It fails with errUnmapped for any other.
func (w *worker) rescueRenamed(ctx context.Context, inbox cyrusadmin.Folder) error {
	p, present, err := w.presentName(ctx, inbox)
	if p == nil {
		return cmp.Or[error](err, errUnmapped)
	}
	renamed, err := p.Renamed(ctx, w.failover, inbox)
	// The failover has noted nothing on a shared mailbox that a restored backend had removed from the map.
	stillShared := !inbox.Name.IsInbox() && !fsm.MoveRoot(present).IsInbox()
	if stillShared && p.Target.HasSieveFolders() && p.Target.Conn().Server == lastSuccessor(w.host.State(), w.Backend) {
		renamed = present
	}
	if err != nil || renamed == "" {
		return cmp.Or[error](err, errUnmapped)
	}
	rescued, err := p.RescueRenamed(ctx, w.failover, inbox.Name, renamed)
	return w.count(renamed, rescued, err)
}

// count adds up what a rescue has appended, and returns a refusal for what it has left.
func (r *recovery) count(root mbox.Name, rescued cyrussync.Rescued, err error) error {
	if rescued.NonMail > 0 {
		r.host.Log.Warn("late events, contacts or scripts are in the user's folder Recovered, and not in effect", "mailbox", root, "count", rescued.NonMail)
	}
	r.messages.Add(int64(rescued.Messages))
	if err == nil { // otherwise the next attempt finds them again
		r.resent.Add(int64(rescued.Resent))
	}

	switch {
	case err != nil:
		return err
	case rescued.Foreign > 0:
		why := refusal(fmt.Sprintf("%s may be an earlier owner's, see %s", admin.Count(rescued.Foreign, "message"), rescued.ForeignFolder))
		return folderRefusal{why, faultUnknownOwner, rescued.ForeignFolder}
	case rescued.Skipped > 0:
		why := refusal(fmt.Sprintf("%d messages are corrupt, or are events or contacts that belong to no user", rescued.Skipped))
		return folderRefusal{why, faultCorrupt, root}
	}
	return nil
}

func (w *worker) pair(ctx context.Context, home mbox.Server) (*cyrussync.Pair, error) {
	if p := w.pairs[home]; p != nil {
		return p, nil
	}
	p, err := cyrussync.Open(ctx, w.admin.Verified(), w.Backend, home)
	if err != nil {
		return nil, err
	}
	if w.Rejoin && w.wasRelayed() { // the old backend's sync log would delay the rejoin after the next failover
		w.cfg.Relay.SkipSyncLog(ctx, w.admin, p.Source)
	}
	p.Site, w.pairs[home] = w.site, p
	return p, nil
}

func (w *worker) disconnect() {
	for _, p := range w.pairs {
		p.Close()
	}
	clear(w.pairs)
	if w.journal != nil {
		w.journal.close()
		w.journal = nil
	}
}
