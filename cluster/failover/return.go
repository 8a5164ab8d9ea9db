package failover

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/jobs"
	"murder/cluster/outcome"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// The steps of a return.
const (
	stepWaiting    = "waiting"
	stepRecovering = "recovering"
)

// Recovery counts what a return has done. A user counts as one, and so does a shared mailbox.
type Recovery struct {
	Users     int `json:"users"`
	Checked   int `json:"checked"`
	Messages  int `json:"messages"`  // appended to mailboxes that the replica had
	Mailboxes int `json:"mailboxes"` // that the replica lacked, and that were copied whole
	// Left are the users with data that is still only on the old backend. The worker's log names all of them.
	Left      int    `json:"left"`
	FirstLeft string `json:"first_left,omitempty"` // with the reason
}

// checkpoint is a return's ItemReport.Data.
type checkpoint struct {
	Recovery
	After string `json:"after,omitempty"` // the sortKey of the last user that was checked
}

// sortKey orders users. It is a hash because a name can be too long to store.
func sortKey(root mbox.Name) string {
	sum := sha256.Sum256([]byte(root))
	return fmt.Sprintf("%x", sum[:16])
}

// neverSwitched reports whether a fenced backend's replica has not taken over any mailbox.
func neverSwitched(v *fsm.View, b fsm.Backend) bool {
	records, _ := v.Count(b.Successor)
	return records == 0 && recordOf(v, b.Successor).ReplicaOf == b.Name
}

func (s *Service) planReturn(ctx context.Context, req Request) (Report, error) {
	v, b, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	r := Report{Status: statusOf(v, b.Name, nil)}
	switch {
	case b.Fence == fsm.Unfenced:
		return r, outcome.Refuse("%s is not fenced: see murderctl backend replica list", b.Name)
	case neverSwitched(v, b):
		r.Plan = fmt.Sprintf("No mailbox has switched to %s. The fence is lifted, and %s serves its users again.", b.Successor, b.Name)
	case recordOf(v, b.Successor).ReplicaOf == b.Name:
		return r, outcome.Refuse("the failover of %s is unfinished: see murderctl backend replica list", b.Name)
	default:
		r.Plan = fmt.Sprintf("First remove sync_client from cyrus.conf on %s, and set sync_log: no there: replication would overwrite newer changes on %s.\n"+
			"%[1]s may then start, but serves no user. Each message that only it has is appended where the user is now.", b.Name, b.Successor)
		if r.Missing > 0 {
			r.Plan += fmt.Sprintf("\nThe %d mailboxes that the replica lacked are copied: %s", r.Missing, ellipsis(r.MissingNames, r.Missing))
		}
		if req.Discard {
			r.Plan += fmt.Sprintf("\nThen the recovered users are deleted from %s permanently. Once it is empty, it becomes a drained backend.", b.Name)
		}
	}
	if !req.Apply {
		return r, nil
	}
	r.Status, err = s.submit(ctx, kindReturn, params{Backend: b.Name, Discard: req.Discard}, req.By)
	r.Applied = err == nil
	return r, err
}

// recovery is one attempt at a return.
type recovery struct {
	*Service
	params
	checkpoint
	task    *jobs.Task
	probe   cyrussync.Probe
	missing map[mbox.Name][]mbox.Entry // the records that are still on the old backend, by user
	listed  map[mbox.Name][]mbox.Name  // the old backend's mailboxes by user, the inbox first
	// What the workers have recovered since the last save.
	messages, mailboxes atomic.Int64
}

// workers is how many users are recovered at a time. Most of the time goes to waiting for the backends' disks.
const workers = 4

// worker recovers one user after another.
type worker struct {
	*recovery
	pairs map[mbox.Server]*cyrussync.Pair
}

// errUnfinished is for a failover that began to switch between the plan of a return and its start.
var errUnfinished = errors.New("the failover is unfinished")

// recover is the job.
func (s *Service) recover(ctx context.Context, t *jobs.Task, p params) error {
	r := &recovery{Service: s, params: p, task: t}
	if t.Item.Data != "" {
		if err := json.Unmarshal([]byte(t.Item.Data), &r.checkpoint); err != nil {
			return jobs.Permanent(err)
		}
	}
	switch err := r.run(ctx); {
	case errors.Is(err, cyrussync.ErrReplicating):
		return jobs.Permanent(errors.Join(fmt.Errorf("%w to its successor: stop sync_client on %s, set sync_log: no, and repeat the command",
			cyrussync.ErrReplicating, p.Backend), r.removeProbe(ctx)))
	case errors.Is(err, errUnfinished):
		return jobs.Permanent(fmt.Errorf("%w: repeat murderctl backend fail-over %s", err, p.Backend))
	case err != nil:
		return jobs.Postpone(retryDelay, err)
	}
	return nil
}

func (r *recovery) save(step string) error {
	r.Messages, r.Mailboxes = r.Messages+int(r.messages.Swap(0)), r.Mailboxes+int(r.mailboxes.Swap(0))
	data, err := json.Marshal(r.checkpoint)
	if err == nil {
		err = r.task.Step(step, string(data))
	}
	return cmp.Or(err, r.task.Continue())
}

func unfence(b *fsm.Backend) { b.Fence, b.FencedAt, b.Successor = fsm.Unfenced, 0, "" }

func (r *recovery) run(ctx context.Context) error {
	v := r.host.State()
	switch b := recordOf(v, r.Backend); {
	case b.Fence == fsm.Unfenced: // by an earlier attempt
		return nil
	case neverSwitched(v, b):
		return r.update(ctx, r.Backend, unfence)
	case recordOf(v, b.Successor).ReplicaOf == b.Name:
		return errUnfinished
	case b.Fence == fsm.Fenced:
		if err := r.update(ctx, r.Backend, func(b *fsm.Backend) { b.Fence = fsm.Returned }); err != nil {
			return err
		}
	}
	listed, err := r.list(ctx, r.Backend)
	if err != nil {
		return cmp.Or(r.save(stepWaiting), fmt.Errorf("waiting for %s to start: %w", r.Backend, err))
	}
	if err := r.users(ctx, r.roots(listed)); err != nil {
		return cmp.Or(r.save(stepRecovering), err)
	}
	if err := r.removeProbe(ctx); err != nil {
		return err
	}
	if r.Discard && r.Left == 0 {
		err = r.checkEmpty(ctx)
	}
	if err := cmp.Or(r.save(stepRecovering), err); err != nil {
		return err
	}
	r.host.Log.Info("returned backend checked", "backend", r.Backend, "messages", r.Messages, "mailboxes", r.Mailboxes, "left", r.Left)
	if records, _ := r.host.State().Count(r.Backend); !r.Discard || r.Left+records > 0 {
		return nil
	}
	return r.update(ctx, r.Backend, func(b *fsm.Backend) { unfence(b); b.Drain = true })
}

// users recovers the roots that follow the checkpoint. Results are counted in order, so that the checkpoint skips no user.
func (r *recovery) users(ctx context.Context, roots map[string]mbox.Name) error {
	todo := slices.DeleteFunc(slices.Sorted(maps.Keys(roots)), func(key string) bool { return key <= r.After })
	r.Users = r.Checked + len(todo)
	if err := r.save(stepRecovering); err != nil {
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
			w := &worker{recovery: r, pairs: map[mbox.Server]*cyrussync.Pair{}}
			defer w.disconnect()
			for i := int(next.Add(1)) - 1; i < len(todo); i = int(next.Add(1)) - 1 {
				err := w.user(ctx, roots[todo[i]])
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
		if r.Checked, r.After = r.Checked+1, key; r.messages.Load()+r.mailboxes.Load() > 0 || time.Since(saved) > time.Second {
			if err := r.save(stepRecovering); err != nil {
				return err
			}
			saved = time.Now()
		}
	}
	return nil
}

// leave records that a user's data stays on the old backend.
func (r *recovery) leave(root mbox.Name, why error) {
	r.host.Log.Warn("data stays on the returned backend", "backend", r.Backend, "mailbox", root, "err", why)
	r.Left, r.FirstLeft = r.Left+1, cmp.Or(r.FirstLeft, strings.ToValidUTF8(fmt.Sprintf("%.40s: %.90s", root, why), ""))
}

// roots returns the users and shared mailboxes of the old backend by their sortKey.
func (r *recovery) roots(listed listing) map[string]mbox.Name {
	v, roots := r.host.State(), map[string]mbox.Name{}
	r.listed, r.missing = map[mbox.Name][]mbox.Name{}, map[mbox.Name][]mbox.Entry{}
	for ext, presence := range listed.names {
		if presence != cyrusadmin.Present || ext == listed.External(cyrussync.ProbeName) {
			continue
		}
		// With "@" in it, the name is in a virtual domain, unless the map knows only the other reading.
		names := listed.Internal(ext)
		known := slices.IndexFunc(names, func(name mbox.Name) bool { _, ok := v.Get(name); return ok })
		if known < 0 {
			known = slices.IndexFunc(names, func(name mbox.Name) bool { _, ok := v.Get(fsm.MoveRoot(name)); return ok })
		}
		name := names[max(known, 0)]
		root := fsm.MoveRoot(name)
		r.listed[root], roots[sortKey(root)] = append(r.listed[root], name), root
		if all := r.listed[root]; name == root {
			all[0], all[len(all)-1] = name, all[0]
		}
	}
	for _, e := range recordsAt(v, r.Backend) {
		root := fsm.MoveRoot(e.Name)
		r.missing[root], roots[sortKey(root)] = append(r.missing[root], e), root
	}
	return roots
}

// refusal is why one user cannot be recovered. Unlike a lost connection, it does not stop the others.
type refusal string

func (r refusal) Error() string { return string(r) }

const (
	errUnmapped  refusal = "it was deleted or renamed; check it, then use murderctl mailbox discard --force"
	errReused    refusal = "the name now belongs to another mailbox; check it, then use mailbox discard --force"
	errReceiving refusal = "it still receives mail there; stop the MTA that delivers it, and repeat the command"
)

func isRefusal(err error) bool {
	if errors.Is(err, cyrussync.ErrReplicating) {
		return false
	}
	_, ours := errors.AsType[refusal](err)
	_, theirs := errors.AsType[*imapclient.StatusError](err)
	return ours || theirs || slices.ContainsFunc([]error{cyrusadmin.ErrNoMailbox, cyrusadmin.ErrChecksum, cyrussync.ErrRefused,
		cyrussync.ErrForeignCopy, cyrussync.ErrNotAtSource, cyrussync.ErrCopyChanged}, func(known error) bool { return errors.Is(err, known) })
}

// home returns the backend that has a user now or, if the replica lacked the user, the one that shall.
func (r *recovery) home(root mbox.Name) (mbox.Server, error) {
	v := r.host.State()
	e, exists := v.Get(root)
	home := e.Location.Server()
	if home == r.Backend {
		home = recordOf(v, r.Backend).Successor
	}
	switch m, open := v.MoveOf(root); {
	case !exists:
		return "", errUnmapped
	case open && m.Started || e.State != mbox.Active && e.Location.Server() != r.Backend:
		return "", refusal("it is being moved; repeat the command afterwards")
	case v.Standby(home):
		return "", refusal(string(home) + " is out of service")
	}
	return home, nil
}

func (w *worker) user(ctx context.Context, root mbox.Name) error {
	if _, exists := w.host.State().Get(root); !exists {
		return w.unmapped(ctx, root)
	}
	home, err := w.home(root)
	if err != nil {
		return err
	}
	p, err := w.pair(ctx, home)
	if err != nil {
		return err
	}
	folders, err := p.Source.States(ctx, w.listed[root])
	if err != nil {
		return err
	}
	copies, err := p.Target.States(ctx, w.listed[root])
	if err != nil {
		return err
	}
	switch hasRoot := len(folders) > 0 && folders[0].Name == root; {
	case hasRoot && len(copies) > 0 && copies[0].Name == root && folders[0].UniqueID != copies[0].UniqueID:
		return errReused
	case !hasRoot && len(folders) > 0 && len(w.missing[root]) > 0: // nothing shows whose folders these are
		return refusal("run reconstruct there: Cyrus cannot open the inbox")
	}
	incomplete := w.copyMissing(ctx, p, root, home)
	if _, partly := errors.AsType[refusal](incomplete); incomplete != nil && !partly {
		return incomplete
	}
	incomplete = cmp.Or(w.checkReadable(root, folders), incomplete)
	replicated, err := p.Replicated(ctx, folders, copies)
	if err == nil && !replicated {
		err = w.rescue(ctx, p, root)
	}
	if err := cmp.Or(err, incomplete); err != nil || !w.Discard {
		return err
	}
	return w.discard(ctx, p, root, home, folders)
}

func (r *recovery) rescue(ctx context.Context, p *cyrussync.Pair, root mbox.Name) error {
	rescued, err := p.Rescue(ctx, root, false)
	switch r.messages.Add(int64(rescued.Messages)); {
	case err != nil:
		return err
	case rescued.Foreign > 0:
		return refusal(fmt.Sprintf("%d messages may be an earlier owner's, see %s", rescued.Foreign, rescued.ForeignFolder))
	case rescued.Skipped > 0:
		return refusal(fmt.Sprintf("%d events, contacts, scripts or corrupt messages cannot be merged", rescued.Skipped))
	}
	return nil
}

// unmapped handles a root that the map lacks. If it was deleted before the failover, it needs no recovery.
func (w *worker) unmapped(ctx context.Context, root mbox.Name) error {
	c, err := dialer{w.Service}.Dial(ctx, w.Backend)
	if err != nil {
		return err
	}
	defer c.Close()
	folders, err := c.States(ctx, w.listed[root])
	if err != nil {
		return err
	}
	if slices.ContainsFunc(folders, func(f cyrusadmin.Folder) bool { return !c.Namespace().IsDeleted(f.Name) }) {
		return errUnmapped
	}
	if err := w.checkReadable(root, folders); err != nil || !w.Discard || len(folders) == 0 {
		return err
	}
	if err := w.checkNotReplicating(ctx, folders[0].Partition); err != nil {
		return err
	}
	return w.remove(ctx, c, root, folders)
}

// copyMissing copies the user's mailboxes that the replica lacked, and points their records to home.
func (r *recovery) copyMissing(ctx context.Context, p *cyrussync.Pair, root mbox.Name, home mbox.Server) error {
	records := r.missing[root]
	if len(records) == 0 {
		return nil
	}
	names := make([]mbox.Name, len(records))
	for i, e := range records {
		names[i] = e.Name
	}
	_, err := p.Target.Folder(ctx, root)
	if errors.Is(err, cyrusadmin.ErrNoMailbox) {
		if err = p.Prepare(ctx, root); err == nil {
			_, err = p.Copy(ctx, root, nil)
		}
	} else if err == nil {
		back := *p
		back.Source, back.Target = p.Target, p.Source
		err = back.CopyBack(ctx, root, names)
	}
	if err != nil {
		return err
	}
	originals, errOld := p.Source.Folders(ctx, root)
	copies, errNew := p.Target.Folders(ctx, root)
	if err := errors.Join(errOld, errNew); err != nil {
		return err
	}
	idAtSource, nameAtHome := map[mbox.Name]string{}, map[string]mbox.Name{}
	for _, f := range originals {
		idAtSource[f.Name] = f.UniqueID
	}
	for _, f := range copies {
		nameAtHome[f.UniqueID] = f.Name
	}
	var copied, renamed []mbox.Entry
	for _, e := range records {
		if name := nameAtHome[idAtSource[e.Name]]; name == e.Name {
			copied = append(copied, e)
		} else if name != "" { // the replica missed a rename, and has the mailbox under its earlier name
			renamed = append(renamed, e)
		}
	}
	if err := errors.Join(r.repoint(ctx, r.Backend, home, copied), r.write(ctx, mbox.Remove, renamed)); err != nil {
		return err
	}
	r.mailboxes.Add(int64(len(copied)))
	if left := len(records) - len(copied) - len(renamed); left > 0 {
		return refusal(fmt.Sprintf("%d of its mailboxes are on neither backend; see murderctl backend forget", left))
	}
	return nil
}

func (w *worker) pair(ctx context.Context, home mbox.Server) (*cyrussync.Pair, error) {
	if p := w.pairs[home]; p != nil {
		return p, nil
	}
	p, err := cyrussync.Open(ctx, dialer{w.Service}, w.Backend, home)
	if err != nil {
		return nil, err
	}
	if p.Source.Conn().Net.RemoteAddr().String() == p.Target.Conn().Net.RemoteAddr().String() {
		p.Close()
		return nil, fmt.Errorf("%s and %s have the same address: correct it with murderctl backend set --host", w.Backend, home)
	}
	p.Guard, w.pairs[home] = w.guard, p
	return p, nil
}

// guard refuses to delete or rename the mailbox that the map names.
func (r *recovery) guard(_ context.Context, name mbox.Name, at mbox.Server) error {
	if e, _ := r.host.State().Get(name); e.Location.Server() == at {
		return refusal(fmt.Sprintf("the map has %s at %s", name, at))
	}
	return nil
}

func (w *worker) disconnect() {
	for _, p := range w.pairs {
		p.Close()
	}
	clear(w.pairs)
}
