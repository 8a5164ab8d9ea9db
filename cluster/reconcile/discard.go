package reconcile

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/outcome"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const discardPath = "/v1/discard"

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

// Discard plans or applies a request on the coordinator that client is connected to.
func Discard(ctx context.Context, client *admin.Client, req DiscardRequest) (DiscardReport, error) {
	return admin.Call[DiscardReport](ctx, client, "POST", discardPath, req)
}

// discarding is one request in progress.
type discarding struct {
	*Service
	server  mbox.Server
	client  *cyrusadmin.Client
	naming  cyrusadmin.Naming
	view    *fsm.View
	holders map[mbox.Server]*cyrusadmin.Client // nil for one that cannot be asked
	doubts  []string                           // why --force is needed
	// folders are the copies on a replica or a failed-over backend, and nil on any other.
	folders map[mbox.Name]cyrusadmin.Folder
}

func (s *Service) discard(ctx context.Context, req DiscardRequest) (report DiscardReport, err error) {
	if err := mbox.Name(req.Name).Validate(); err != nil {
		return report, outcome.Refuse("%v", err)
	}
	d := &discarding{Service: s, server: mbox.Server(req.Server), holders: map[mbox.Server]*cyrusadmin.Client{}}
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
	if report, err = d.plan(ctx, mbox.Name(req.Name)); err != nil {
		return report, err
	}
	if err := d.planStandby(ctx, report.Copies); err != nil {
		return report, err
	}
	switch doubts := strings.Join(d.doubts[:min(len(d.doubts), maxExamples)], "; "); {
	case doubts != "" && !req.Force:
		return report, outcome.Refuse("mail could be lost: %s. Copy it first, or use --force to delete it anyway", doubts)
	case doubts != "":
		report.Plan += "; MAIL MAY BE LOST: " + doubts
	default:
		report.Plan += "; the mailboxes that the map names have every one of these messages"
	}
	if !req.Apply {
		return report, nil
	}
	changed := outcome.Refuse("the copy at %s has changed since the plan was made: review the new plan", d.server)
	if req.Fingerprint != report.Fingerprint {
		return report, changed
	}
	order := slices.Clone(report.Copies)
	if d.folders == nil { // on a standby, the inbox must be the first
		slices.Reverse(order) // folders before their parents
	} else if err := d.checkNotReplicating(ctx, d.folders[mbox.Name(order[0].Name)].Partition); err != nil {
		return report, err
	} else if now, err := d.plan(ctx, mbox.Name(req.Name)); err != nil || now.Fingerprint != report.Fingerprint { // that took seconds
		return report, cmp.Or(err, changed)
	}
	s.host.Log.Warn("an operator discards a copy", "mailbox", req.Name, "backend", d.server, "by", req.By, "plan", report.Plan)
	for i, c := range order {
		if err := d.delete(ctx, mbox.Name(c.Name), req.By); err != nil {
			return report, fmt.Errorf("deleting %s, after %d of %d mailboxes: %w", c.Name, i, len(order), err)
		}
	}
	if report.Applied = true; d.folders != nil { // a standby is not compared with the map
		return report, nil
	}
	if _, err := s.Round(ctx, d.server); err != nil { // so that doctor is current
		s.host.Log.Info("no round after a discard", "backend", d.server, "err", err)
	}
	return report, nil
}

func (d *discarding) plan(ctx context.Context, root mbox.Name) (report DiscardReport, err error) {
	names, err := d.tree(ctx, root)
	if err != nil {
		return report, err
	}
	digest, messages := sha256.New(), 0
	for _, name := range names {
		e, exists := d.view.Get(name)
		switch {
		case d.view.MoveTarget(name) != "":
			m, _ := d.view.MoveOf(name)
			return report, outcome.Refuse("%s is in a move of plan %d, which removes its own copy: see murderctl move status %[2]d", name, m.ID.Job)
		case d.inMove(name):
			return report, outcome.Refuse("%s is being created or moved: wait, or see murderctl mailbox show %s", name, admin.ShellWord(string(name)))
		case exists && e.Location.Server() == d.server:
			return report, outcome.Refuse("the map has %s at %s, so this is the mailbox itself and not a copy", name, d.server)
		}
		c, guids := Copy{Name: string(name), Server: string(d.server)}, map[string]int{}
		err := c.read(ctx, d.client, func(guid string) {
			guids[guid]++
			digest.Write([]byte(guid))
		})
		if err != nil || !c.Exists {
			d.doubts = append(d.doubts, fmt.Sprintf("%s cannot open %s", d.server, name))
		}
		if err := d.subtractHolder(ctx, e, guids); err != nil {
			return report, err
		}
		unmatched := 0
		for _, count := range guids {
			unmatched += count
		}
		if unmatched > 0 {
			d.doubts = append(d.doubts, fmt.Sprintf("%d of the %d messages in %s were found only at %s", unmatched, c.Messages, name, d.server))
		}
		digest.Write(fmt.Appendf(nil, "%q %q %d\n", name, e.Location.Server(), unmatched))
		report.Copies, report.Unmatched, messages = append(report.Copies, c), report.Unmatched+unmatched, messages+c.Messages
	}
	report.Fingerprint = hex.EncodeToString(digest.Sum(nil))
	report.Plan = fmt.Sprintf("the copy of %s at %s is deleted permanently: %d mailboxes with %d messages", root, d.server, len(names), messages)
	return report, nil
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
	inTree := func(name mbox.Name) bool { return name == root || strings.HasPrefix(string(name), string(root)+".") }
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

// subtractHolder removes from guids the messages that the mailbox of a record has now.
func (d *discarding) subtractHolder(ctx context.Context, e mbox.Entry, guids map[string]int) error {
	if e.State != mbox.Active {
		return nil
	}
	holder, err := d.holder(ctx, e.Location.Server())
	if holder == nil {
		return err
	}
	c := Copy{Name: string(e.Name)}
	if err := c.read(ctx, holder, func(guid string) { delete(guids, guid) }); err != nil || !c.Exists {
		d.doubts = append(d.doubts, fmt.Sprintf("%s cannot open %s", e.Location.Server(), e.Name))
	}
	return nil
}

// holder connects to the backend that the map names. It fails if that is the same machine under another name, where the
// copy is the mailbox: not even --force deletes it. It returns nil if the backend cannot be asked.
func (d *discarding) holder(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	if client, tried := d.holders[server]; tried {
		return client, nil
	}
	client, err := d.dial(ctx, server)
	d.holders[server] = client
	misnamed, _ := errors.AsType[*misnamedError](err)
	switch {
	case misnamed != nil && d.view.CurrentName(misnamed.got) == d.server,
		client != nil && client.Conn().Net.RemoteAddr().String() == d.client.Conn().Net.RemoteAddr().String():
		return nil, outcome.Refuse("%s and %s are the same server, so this is the mailbox itself and not a copy: see murderctl backend rename", server, d.server)
	case err != nil:
		d.doubts = append(d.doubts, fmt.Sprintf("%s cannot be asked: %v", server, err))
	case client.Servername() == "" || d.client.Servername() == "":
		d.doubts = append(d.doubts, fmt.Sprintf("with serverinfo: off, %s and %s may be the same server", server, d.server))
	}
	return client, nil
}

// delete deletes one mailbox unless its record has changed, and clears the backend's claim.
func (d *discarding) delete(ctx context.Context, name mbox.Name, by string) error {
	now, err := d.currentMap(ctx)
	if err != nil {
		return err
	}
	if lastChange(now, name) != lastChange(d.view, name) || d.inMove(name) {
		return outcome.Refuse("its record has changed: review the new plan")
	}
	ext := d.naming.External(name)
	switch other := d.naming.Internal(ext)[0]; {
	case d.folders != nil:
		err = d.client.RemoveUnreplicated(ctx, d.folders[name])
	case now.Standby(d.server):
		err = outcome.Refuse("%s has become a replica, or has been fenced: review the new plan", d.server)
	case other != name && lastChange(now, other) > 0:
		// With virtual domains, Cyrus would take a folder "a@b" for the mailbox "a" of the domain b.
		err = outcome.Refuse("IMAP cannot tell it from %s", other)
	default:
		err = d.client.LocalDelete(ctx, ext)
	}
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(now.Conflict(name), func(c fsm.Conflict) bool { return c.Claimant == d.server }) {
		return nil
	}
	return d.host.Propose(ctx, fsm.Resolve{What: fsm.RegisterConflicts, Name: name, Claimant: d.server,
		Identity: strings.TrimSpace("operator " + by), At: d.host.Now().Unix()})
}
