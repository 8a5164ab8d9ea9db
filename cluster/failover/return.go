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
		r.Plan = fmt.Sprintf("First remove sync_client from cyrus.conf on %s, and set sync_log: no there: replication would overwrite or delete mail on %s.\n"+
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
	missing map[mbox.Name][]mbox.Entry // the records that are still on the old backend, by user
	pairs   map[mbox.Server]*cyrussync.Pair
	naming  cyrusadmin.Naming
	listed  map[mbox.Name][]mbox.Extern // the old backend's mailboxes, by user
	probe   mbox.Name                   // see checkNotReplicating
	probes  []mbox.Name                 // all that the old backend has
}

// errUnfinished is for a failover that began to switch between the plan of a return and its start.
var errUnfinished = errors.New("the failover is unfinished")

// recover is the job.
func (s *Service) recover(ctx context.Context, t *jobs.Task, p params) error {
	r := &recovery{Service: s, params: p, task: t, missing: map[mbox.Name][]mbox.Entry{}, pairs: map[mbox.Server]*cyrussync.Pair{}}
	defer r.disconnect()
	if t.Item.Data != "" {
		if err := json.Unmarshal([]byte(t.Item.Data), &r.checkpoint); err != nil {
			return jobs.Permanent(err)
		}
	}
	switch err := r.run(ctx); {
	case errors.Is(err, errReplicating):
		return jobs.Permanent(errors.Join(fmt.Errorf("%w: stop sync_client on %s, set sync_log: no, and repeat the command", errReplicating, p.Backend), r.removeProbes(ctx)))
	case errors.Is(err, errUnfinished):
		return jobs.Permanent(fmt.Errorf("%w: repeat murderctl backend fail-over %s", err, p.Backend))
	case err != nil:
		return jobs.Postpone(retryDelay, err)
	}
	return nil
}

func (r *recovery) save(step string) error {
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
	roots := r.roots(listed)
	todo := slices.DeleteFunc(slices.Sorted(maps.Keys(roots)), func(key string) bool { return key <= r.After })
	r.Users = r.Checked + len(todo)
	var saved time.Time
	for _, key := range todo {
		before := r.Recovery
		if err := r.user(ctx, roots[key]); errors.Is(err, errReplicating) {
			return err
		} else if isRefusal(err) {
			r.disconnect()
			r.host.Log.Warn("data stays on the returned backend", "backend", r.Backend, "mailbox", roots[key], "err", err)
			r.Left, r.FirstLeft = r.Left+1, cmp.Or(r.FirstLeft, strings.ToValidUTF8(fmt.Sprintf("%.40s: %.90s", roots[key], err), ""))
		} else if err != nil {
			return cmp.Or(r.save(stepRecovering), fmt.Errorf("recovering %s: %w", roots[key], err))
		}
		changed := r.Recovery != before
		if r.Checked, r.After = r.Checked+1, key; changed || time.Since(saved) > time.Second {
			if err := r.save(stepRecovering); err != nil {
				return err
			}
			saved = time.Now()
		}
	}
	if err := cmp.Or(r.removeProbes(ctx), r.save(stepRecovering)); err != nil {
		return err
	}
	r.host.Log.Info("returned backend checked", "backend", r.Backend, "messages", r.Messages, "mailboxes", r.Mailboxes, "left", r.Left)
	if records, _ := r.host.State().Count(r.Backend); !r.Discard || r.Left+records > 0 {
		return nil
	}
	return r.update(ctx, r.Backend, func(b *fsm.Backend) { unfence(b); b.Drain = true })
}

// roots returns the users and shared mailboxes of the old backend by their sortKey.
func (r *recovery) roots(listed listing) map[string]mbox.Name {
	v, roots := r.host.State(), map[string]mbox.Name{}
	r.naming, r.listed = listed.Naming, map[mbox.Name][]mbox.Extern{}
	for ext, presence := range listed.names {
		if presence != cyrusadmin.Present {
			continue
		}
		if strings.HasPrefix(string(ext), probePrefix) {
			r.probes = append(r.probes, mbox.Name(ext))
			continue
		}
		// With "@" in it, the name is in a virtual domain, unless the map knows only the other reading.
		names := listed.Internal(ext)
		known := slices.IndexFunc(names, func(name mbox.Name) bool { _, ok := v.Get(fsm.MoveRoot(name)); return ok })
		root := fsm.MoveRoot(names[max(known, 0)])
		r.listed[root], roots[sortKey(root)] = append(r.listed[root], ext), root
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

const errUnmapped refusal = "it is no longer in the map; check it, then use murderctl mailbox discard --force"

func isRefusal(err error) bool {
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

func (r *recovery) user(ctx context.Context, root mbox.Name) error {
	if _, exists := r.host.State().Get(root); !exists {
		return r.unmapped(ctx, root)
	}
	home, err := r.home(root)
	if err != nil {
		return err
	}
	p, err := r.pair(ctx, home)
	if err != nil {
		return err
	}
	folders, err := p.Source.Folders(ctx, root)
	if err != nil {
		return err
	}
	incomplete := r.copyMissing(ctx, p, root, home)
	if _, partly := errors.AsType[refusal](incomplete); incomplete != nil && !partly {
		return incomplete
	}
	incomplete = cmp.Or(r.checkReadable(root, folders), incomplete)
	rescued, err := p.Rescue(ctx, root, false)
	if r.Messages += rescued.Messages; err != nil || incomplete != nil {
		return cmp.Or(err, incomplete)
	}
	if rescued.Skipped > 0 {
		return refusal(fmt.Sprintf("%d events, contacts, scripts or corrupt messages cannot be merged", rescued.Skipped))
	}
	if !r.Discard {
		return nil
	}
	return r.discard(ctx, p, root, home, folders)
}

// unmapped handles a root that the map lacks. If it was deleted before the failover, it needs no recovery.
func (r *recovery) unmapped(ctx context.Context, root mbox.Name) error {
	c, err := dialer{r.Service}.Dial(ctx, r.Backend)
	if err != nil {
		return err
	}
	defer c.Close()
	folders, err := c.Folders(ctx, root)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(folders, func(f cyrusadmin.Folder) bool { return !c.Namespace().IsDeleted(f.Name) }) {
		return errUnmapped
	}
	if err := r.checkReadable(root, folders); err != nil || !r.Discard || len(folders) == 0 {
		return err
	}
	err = r.checkNotReplicating(ctx, folders[0].Partition)
	for i := 0; i < len(folders) && err == nil; i++ {
		err = c.LocalRemove(ctx, folders[i].Name)
	}
	return err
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
	r.Mailboxes += len(copied)
	if left := len(records) - len(copied) - len(renamed); left > 0 {
		return refusal(fmt.Sprintf("%d of its mailboxes are on neither backend; see murderctl backend forget", left))
	}
	return nil
}

func (r *recovery) pair(ctx context.Context, home mbox.Server) (*cyrussync.Pair, error) {
	if p := r.pairs[home]; p != nil {
		return p, nil
	}
	p, err := cyrussync.Open(ctx, dialer{r.Service}, r.Backend, home)
	if err != nil {
		return nil, err
	}
	if p.Source.Conn().Net.RemoteAddr().String() == p.Target.Conn().Net.RemoteAddr().String() {
		p.Close()
		return nil, fmt.Errorf("%s and %s have the same address: correct it with murderctl backend set --host", r.Backend, home)
	}
	p.Guard = func(_ context.Context, name mbox.Name, at mbox.Server) error {
		if e, _ := r.host.State().Get(name); e.Location.Server() == at {
			return refusal(fmt.Sprintf("the map has %s at %s", name, at))
		}
		return nil
	}
	r.pairs[home] = p
	return p, nil
}

func (r *recovery) disconnect() {
	for _, p := range r.pairs {
		p.Close()
	}
	clear(r.pairs)
}
