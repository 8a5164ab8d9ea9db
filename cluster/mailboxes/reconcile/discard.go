package reconcile

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/consensus/lineage"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// DiscardRequest asks to delete a backend's copy of a mailbox, and of all below it.
type DiscardRequest struct {
	Name   string `json:"name"`
	Server string `json:"server"`
	Force  bool   `json:"force,omitempty"` // even if messages may exist nowhere else
	// Apply needs the Fingerprint of the plan. Without Apply the report only says what would be deleted.
	Apply       bool   `json:"apply,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
	By          string `json:"by,omitempty"` // who, for the log
}

// DiscardReport is what is, or would be, deleted.
type DiscardReport struct {
	Copies []Copy `json:"copies"`
	// Unmatched is how many of their messages were not found in the mailbox that the map names.
	Unmatched   int    `json:"unmatched"`
	Plan        string `json:"plan"`
	Fingerprint string `json:"fingerprint"`
	Applied     bool   `json:"applied"`
}

// discarding is one request in progress.
type discarding struct {
	*Service
	server  mbox.Server
	client  *cyrusadmin.Client
	naming  cyrusadmin.Naming
	view    *fsm.View
	holders map[mbox.Server]*cyrusadmin.Client // nil for one that cannot be asked
	doubts  []string                           // why mail could be lost
	force   bool
}

func (s *Service) discard(ctx context.Context, req DiscardRequest) (report DiscardReport, err error) {
	if err := mbox.Name(req.Name).Validate(); err != nil {
		return report, outcome.Refuse("%v", err)
	}
	d := &discarding{Service: s, server: mbox.Server(req.Server), force: req.Force, holders: map[mbox.Server]*cyrusadmin.Client{}}
	if d.view, err = s.currentMap(ctx); err != nil {
		return report, outcome.Refuse("nothing can be discarded here: %v", err)
	}
	if d.view.Incomplete() {
		return report, outcome.Refuse("the map is incomplete, so a mailbox in use may look like a copy: see murderctl doctor")
	}
	if d.client, err = s.dial(ctx, d.server); err != nil {
		return report, outcome.Refuse("connecting to %s: %v", d.server, err)
	}
	defer func() {
		d.client.Close()
		for _, holder := range d.holders {
			if holder != nil {
				holder.Close()
			}
		}
	}()
	report, deletions, err := d.plan(ctx, mbox.Name(req.Name))
	if err != nil {
		return report, refuseKept(err)
	}
	switch doubts := strings.Join(d.doubts[:min(len(d.doubts), maxExamples)], "; "); {
	case doubts != "" && !req.Force:
		return report, outcome.Refuse("mail could be lost, so the copy is kept: %s. See docs/runbooks/conflicts.md#if-a-copy-is-kept", doubts)
	case doubts != "":
		report.Plan += "; MAIL MAY BE LOST: " + doubts
	default:
		report.Plan += "; the mailboxes that the map names have every one of these messages"
	}
	if !req.Apply {
		return report, nil
	}
	if req.Fingerprint != report.Fingerprint {
		return report, outcome.Refuse("the copy at %s has changed since the plan was made: review the new plan", d.server)
	}
	s.host.Log.Warn("an operator discards a copy", "mailbox", req.Name, "backend", d.server, "by", req.By, "plan", report.Plan)
	for i, deletion := range slices.Backward(deletions) { // shared mailboxes before their parents
		if err := d.delete(ctx, deletion, req.By); err != nil {
			return report, refuseKept(fmt.Errorf("deleting %s (%d of %d): %w", deletion.Root, len(deletions)-i, len(deletions), err))
		}
	}
	if report.Applied = true; d.view.Standby(d.server) { // it is not compared with the map
		return report, nil
	}
	if _, err := s.Round(ctx, d.server); err != nil { // so that doctor is current
		s.host.Log.Info("no round after a discard", "backend", d.server, "err", err)
	}
	return report, nil
}

// refuseMoving explains why no copy is deleted during a move. One on a replica of either end can keep that move waiting for ever.
func (d *discarding) refuseMoving(name mbox.Name) error {
	m, _ := d.view.MoveOf(name)
	source := d.view.MoveEnd(m.From) // it may have failed over
	primary := d.view.Pair(d.server).Primary()
	onReplica := primary == source || primary == d.view.MoveEnd(m.To)
	if root, _ := d.view.Get(m.Name); root.Location.Server() == source && onReplica {
		return outcome.Refuse("%s is being moved. Cancel that first, and start it again afterwards: murderctl move abort %s",
			name, backends.MoveID(m.ID))
	}
	return outcome.Refuse("%s is in a move of plan %d, which removes its own copy: see murderctl move status %[2]d", name, m.ID.Job)
}

func (d *discarding) plan(ctx context.Context, root mbox.Name) (report DiscardReport, deletions []cyrussync.Deletion, err error) {
	names, err := d.tree(ctx, root)
	if err != nil {
		return report, nil, err
	}
	for _, name := range names {
		switch e, exists := d.view.Get(name); {
		case d.view.MoveTarget(name) != "":
			return report, nil, d.refuseMoving(name)
		case d.busy(name):
			return report, nil, outcome.Refuse("%s is being created or moved: wait, or see murderctl mailbox show %s", name, admin.ShellWord(string(name)))
		case exists && e.Location.Server() == d.server && d.view.Pair(d.server).Replaced():
			return report, nil, outcome.Refuse("%s has stayed on %s since its failover, and a return normally copies it. "+
				"To give it up, first run: %s", name, d.server, admin.Suggest("mailbox remove-record", name))
		case exists && e.Location.Server() == d.server:
			return report, nil, outcome.Refuse("the map has %s at %s, so this is the mailbox itself and not a copy", name, d.server)
		}
	}
	// First, so that Delete notices every message that arrives after the ones that the plan shows.
	if deletions, err = d.deletions(ctx, names); err != nil {
		return report, nil, err
	}
	digest, messages := sha256.New(), 0
	for _, name := range names {
		c := Copy{Name: string(name), Server: string(d.server)}
		if err := c.read(ctx, d.client, func(guid string) { digest.Write([]byte(guid)) }); err != nil {
			return report, nil, fmt.Errorf("reading %s at %s: %w", name, d.server, err)
		}
		e, _ := d.view.Get(name)
		digest.Write(fmt.Appendf(nil, "%q %q\n", name, e.Location.Server()))
		report.Copies, messages = append(report.Copies, c), messages+c.Messages
	}
	for _, deletion := range deletions {
		found, err := deletion.Check(ctx)
		if err != nil {
			return report, nil, err
		}
		report.Unmatched, d.doubts = report.Unmatched+found.Unmatched, append(d.doubts, found.Doubts...)
	}
	digest.Write(fmt.Appendln(nil, report.Unmatched))
	report.Fingerprint = hex.EncodeToString(digest.Sum(nil))
	report.Plan = fmt.Sprintf("the copy of %s at %s is deleted permanently: %s with %s", root, d.server, admin.Count(len(names), "mailbox"), admin.Count(messages, "message"))
	if d.replicated(ctx, deletions[0]) {
		report.Plan += "; it has the unique ID of the mailbox in use, so it comes from a move, a backup or replication"
	}
	if backend := d.protectedBy(deletions[0]); backend != "" && deletions[0].InUse != nil {
		report.Plan += fmt.Sprintf("; %s is the replica of %s, whose mail then has no second copy until it is replicated again", d.server, backend)
	}
	return report, deletions, nil
}

// replicated reports whether a copy is of the very mailbox that is in use.
func (d *discarding) replicated(ctx context.Context, deletion cyrussync.Deletion) bool {
	if deletion.InUse == nil {
		return false
	}
	f, err := deletion.InUse.Folder(ctx, deletion.Folders[0].Name)
	return err == nil && f.UniqueID == deletion.Folders[0].UniqueID
}

// tree returns root and the mailboxes below it that the backend has, in OrderDB.
func (d *discarding) tree(ctx context.Context, root mbox.Name) (names []mbox.Name, err error) {
	if d.naming, err = d.client.Naming(ctx); err != nil {
		return nil, err
	}
	listed, err := d.client.List(ctx, d.naming) // no pattern: names may contain wildcards, and a domain comes last
	if err != nil {
		return nil, err
	}
	inTree := func(name mbox.Name) bool { return name == root || name.Below(root) }
	for ext, presence := range listed {
		candidates := d.naming.Internal(ext)
		if presence != cyrusadmin.Present || !slices.ContainsFunc(candidates, inTree) {
			continue
		}
		if len(candidates) > 1 { // user.jane.Sent@example.org may belong to another jane
			opened, err := d.client.Describe(ctx, []mbox.Name{candidates[0], candidates[1], cmp.Or(inboxOf(candidates[0]), root), cmp.Or(inboxOf(candidates[1]), root)})
			if err != nil {
				return nil, err
			}
			candidates = slices.DeleteFunc(candidates, func(name mbox.Name) bool {
				return opened[name].Name == "" && (!isSieve(name) || opened[inboxOf(name)].Name == "")
			})
		}
		if len(candidates) > 0 && inTree(candidates[0]) {
			names = append(names, candidates[0])
		}
	}
	if len(names) == 0 {
		return nil, outcome.Refuse("%s has no mailbox %s; write the name as murderctl mailbox list shows it", d.server, root)
	}
	slices.SortFunc(names, mbox.OrderDB.Compare)
	return names, nil
}

// rememberOrigin keeps what may be the only sign of undeclared replication: a copy of the very user, on a backend that the user
// has never left. After a move there, a sync_client that starts later would delete the user (Cyrus: sync_support.c, do_unuser).
func (d *discarding) rememberOrigin(ctx context.Context, deletion cyrussync.Deletion) error {
	unexplained := lineage.NeverHeld(d.view, deletion.Root, d.server).Possibly()
	if !unexplained || !deletion.Root.IsInbox() || d.view.Standby(d.server) || !d.replicated(ctx, deletion) {
		return nil
	}
	return d.admin.RememberReplication(ctx, deletion.InUse.Conn().Server, d.server)
}

// delete deletes one user or shared mailbox, and clears the backend's claims.
func (d *discarding) delete(ctx context.Context, deletion cyrussync.Deletion, by string) error {
	if err := d.rememberOrigin(ctx, deletion); err != nil {
		return err
	}
	if !d.view.Standby(d.server) {
		d.client.NoteChange(ctx, mbox.ChangeMailbox, deletion.Root)
	}
	if err := d.deleteCopy(ctx, deletion); err != nil {
		return err
	}
	for _, f := range deletion.Folders {
		if !slices.ContainsFunc(d.host.State().Conflict(f.Name), func(c fsm.Conflict) bool { return c.Claimant == d.server }) {
			continue
		}
		err := d.host.Propose(ctx, fsm.Resolve{What: fsm.RegisterConflicts, Name: f.Name, Claimant: d.server,
			Identity: strings.TrimSpace("operator " + by), At: d.host.Now().Unix()})
		if err != nil {
			return err
		}
	}
	return nil
}
