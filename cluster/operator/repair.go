package operator

import (
	"context"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/lineage"
	"murder/cluster/peer/outcome"
	"murder/cluster/service/timeline"
	"murder/fsm"
	"murder/internal/mbox"
)

// repairIdentity is who the history names for a change by an operator; the operator's own name follows.
const repairIdentity = "operator"

// repair is one change of one record, planned on one view of the map.
type repair struct {
	req  admin.RepairRequest
	view *fsm.View
	name mbox.Name
	cur  mbox.Entry // State Absent without a record
	plan admin.RepairPlan

	write   *mbox.Write   // changes the record
	resolve []fsm.Resolve // clear entries of a register
}

// Repair plans or makes a change of one record that only a person can decide on. What is made is
// in the history of the name under the operator's identity.
func (o *Operator) Repair(ctx context.Context, req admin.RepairRequest) (admin.RepairPlan, error) {
	ctx, cancel := commit.WithDeadline(ctx)
	defer cancel()
	if _, err := o.node.Barrier(ctx); err != nil {
		return admin.RepairPlan{}, err
	}
	r := &repair{req: req, view: o.node.State(), name: mbox.Name(req.Name)}
	r.cur, _ = r.view.Get(r.name)
	r.plan = admin.RepairPlan{Name: req.Name, Index: r.cur.Index}
	if r.cur.State != mbox.Absent {
		r.plan.Before = mailboxOf(r.cur)
	}
	if err := r.decide(); err != nil {
		return admin.RepairPlan{}, err
	}
	r.plan.Fingerprint = RepairChanges(req.Do, r.plan).Digest()
	if !req.Apply {
		return r.plan, nil
	}
	if req.Index != r.plan.Index || req.Fingerprint != "" && req.Fingerprint != r.plan.Fingerprint {
		return admin.RepairPlan{}, outcome.Refuse("%s has changed since the plan was shown: review the plan again", req.Name)
	}
	if err := o.carryOut(ctx, r); err != nil {
		return admin.RepairPlan{}, err
	}
	r.plan.Applied = true
	o.log.Warn("record changed by an operator", "mailbox", req.Name, "what", req.Do, "by", req.By, "plan", r.plan.Plan)
	return r.plan, nil
}

// RepairChanges describes the plan of a repair in the form that all commands share.
func RepairChanges(do string, p admin.RepairPlan) admin.Plan {
	record := admin.Change{Action: do, Name: p.Name, Index: p.Index}
	if p.Before != nil {
		record.From = p.Before.Location
	}
	if p.After != nil {
		record.To = p.After.Location
	}
	changes := []admin.Change{record}
	for _, c := range p.Claims {
		changes = append(changes, admin.Change{Action: "clear-claim", Name: p.Name, From: c.Claim})
	}
	return admin.Plan{Subject: p.Name, Summary: p.Plan, Changes: changes}
}

func (r *repair) decide() error {
	switch r.req.Do {
	case admin.DoResolve:
		return r.decideResolve()
	case admin.DoRelease:
		return r.decideRelease()
	case admin.DoRestore:
		return r.decideRestore()
	case admin.DoRemove:
		if r.cur.State == mbox.Absent {
			return r.absent()
		}
		r.remove()
		r.say("the record of %s on %s is removed from the map, so its mail will bounce. If %s has the mailbox itself, that is not deleted",
			r.name, r.cur.Location, r.cur.Location.Server())
		return nil
	case admin.DoDismiss:
		for c := range r.view.CutRenames {
			if c.Name == r.name {
				r.resolve = []fsm.Resolve{{What: fsm.RegisterCutRenames}}
				r.plan.Index = c.Index
				r.say("%s stays deleted and is no longer reported", r.name)
				return nil
			}
		}
		return outcome.Refuse("%s is not in the list of interrupted renames: see murderctl doctor", r.name)
	}
	return outcome.Refuse("unknown repair %q", r.req.Do)
}

// decideResolve gives a name to one of those who claim it.
func (r *repair) decideResolve() error {
	if r.cur.State == mbox.Absent {
		return r.absent()
	}
	holder, claims := r.cur.Location.Server(), r.view.Conflict(r.name)
	hold, moving := r.view.Transfer(r.name)
	want := mbox.Server(r.req.Holder)
	for _, c := range claims {
		r.plan.Claims = append(r.plan.Claims, conflictOf(c))
		// By claimant, so that a claim that arrives after the plan stays registered.
		r.resolve = append(r.resolve, fsm.Resolve{What: fsm.RegisterConflicts, Claimant: c.Claimant})
	}
	switch {
	case want == "":
		return outcome.Refuse("specify which server keeps %s: %s", r.name, r.candidates(claims))
	case len(claims) == 0 && !moving && want == holder:
		return outcome.Refuse("only %s claims %s: there is nothing to resolve", holder, r.name)
	case len(claims) == 0 && !moving:
		return outcome.Refuse("%s does not claim mailbox %s, which %s holds: run %s there, or remove the record",
			want, r.name, holder, admin.CyrusCommand("ctl_mboxlist", "-m"))
	case want == holder && moving:
		if hold.SourceDropped && !r.req.Force {
			return outcome.Refuse("%s dropped its copy of %s during a move: specify the server that it moved to, or use --force", holder, r.name)
		}
		r.activate(hold.Location, hold.ACL)
		r.say("%s stays at %s; the move is abandoned%s", r.name, hold.Location, others(claims))
		return nil
	case want == holder:
		r.plan.After = r.plan.Before
		r.say("%s stays at %s%s", r.name, r.cur.Location, others(claims))
		return nil
	}
	for _, c := range claims {
		if c.Claimant != want {
			continue
		}
		if err := r.refuseDoubtfulCopy(want); err != nil {
			return err
		}
		r.activate(c.Claim, c.ACL)
		r.resolve = nil // the claims on the old holder's record go with it
		r.say("%s goes to %s; only the map changes, and mail in the copy at %s will be out of reach", r.name, c.Claim, holder)
		return nil
	}
	if !moving {
		return outcome.Refuse("%s does not claim %s: %s", want, r.name, r.candidates(claims))
	}
	if !r.known(want) && !r.req.Force {
		return outcome.Refuse("the map has no mailbox on %s: check the server name, or use --force", want)
	}
	r.activate(mbox.Location(want)+"!", hold.ACL)
	r.say("the move of %s from %s ends at %s, which reports its partition at its next ctl_mboxlist -m", r.name, holder, want)
	return nil
}

// refuseDoubtfulCopy refuses a copy that could show mail to the wrong person, or overwrite some. It names all doubts at once, because
// --force overrides them all.
func (r *repair) refuseDoubtfulCopy(server mbox.Server) error {
	if r.req.Force {
		return nil
	}

	var doubts []string
	for _, err := range []error{r.refuseEarlierOwner(server), r.refuseRevokedRights(server), r.refuseOverwrite(server)} {
		if err != nil {
			doubts = append(doubts, err.Error())
		}
	}
	if len(doubts) == 0 {
		return nil
	}
	return outcome.Refuse("%s", strings.Join(doubts, ". Also, "))
}

// refuseOverwrite protects the files that a move has left on the server's replica, if the move's target has lost the mailbox.
// An older copy uses their UIDs again, and Cyrus names a file after its UID (mailbox.c, mailbox_spool_fname).
func (r *repair) refuseOverwrite(server mbox.Server) error {
	replica := r.view.Pair(server).Replica()
	if !r.cur.Missing || replica == "" || !r.view.Leftover(r.name, replica) {
		return nil
	}
	return outcome.Refuse("%s has moved away from %s, whose old files may have newer mail that replication would overwrite: "+
		"copy them elsewhere (docs/guides/moving.md#old-files), and then add --force", r.name, replica)
}

func (r *repair) refuseEarlierOwner(server mbox.Server) error {
	const advice = "so the copy at %s may be an earlier owner's: " +
		"add --force only after checking that the mail there is the present owner's"

	root := fsm.MoveRoot(r.name)
	switch lineage.ReusedElsewhere(r.view, root, server) {
	case lineage.Yes:
		return outcome.Refuse("%s was deleted and created again, "+advice, root, server)
	case lineage.Unknown:
		return outcome.Refuse("the history is too short to show whether the name %s was reused, "+advice, root, server)
	}
	return nil
}

func (r *repair) candidates(claims []fsm.Conflict) string {
	list := []string{string(r.cur.Location.Server()) + " holds it"}
	for _, c := range claims {
		list = append(list, string(c.Claimant)+" claims it")
	}
	return strings.Join(list, ", ")
}

func others(claims []fsm.Conflict) string {
	if len(claims) == 0 {
		return ""
	}
	names := make([]string, len(claims))
	for i, c := range claims {
		names[i] = string(c.Claimant)
	}
	return fmt.Sprintf("; the claim of %s is cleared; only the map changes, and mail in that copy stays out of reach", strings.Join(names, ", "))
}

func (r *repair) known(server mbox.Server) bool {
	c := r.view.Server(server)
	return c.Active+c.Reserved > 0
}

func (r *repair) decideRelease() error {
	hold, moving := r.view.Transfer(r.name)
	switch {
	case r.cur.State == mbox.Absent:
		return r.absent()
	case r.cur.State != mbox.Reserved:
		return outcome.Refuse("%s is not reserved, but active at %s", r.name, r.cur.Location)
	case !moving:
		r.remove()
		r.say("the reservation of %s, which is being created at %s, is released", r.name, r.cur.Location)
	case !r.req.Force:
		return outcome.Refuse("%s is being moved from %s: if the move has failed, choose a copy with murderctl mailbox resolve, or use --force to return it to %s",
			r.name, hold.Location, hold.Location.Server())
	case hold.SourceDropped:
		return outcome.Refuse("%s has dropped its copy of %s: specify the server that it moved to with murderctl mailbox resolve --holder", hold.Location.Server(), r.name)
	default:
		r.activate(hold.Location, hold.ACL)
		r.say("%s is active at %s again; a move that is still running there will cause a conflict", r.name, hold.Location)
	}
	return nil
}

func (r *repair) decideRestore() error {
	t, ok := r.view.Tombstone(r.name)
	switch {
	case r.cur.State != mbox.Absent:
		return outcome.Refuse("%s exists at %s: nothing to restore", r.name, r.cur.Location)
	case !ok:
		return outcome.Refuse("there is no deleted record of %s: records can be restored for one week; if a backend has the mailbox, run %s there, or change its ACL there if it is a stale copy",
			r.name, admin.CyrusCommand("ctl_mboxlist", "-m"))
	case t.State != mbox.Active:
		return outcome.Refuse("%s was never active: it had been reserved at %s", r.name, t.Location)
	}
	r.plan.Index = t.Deleted
	r.activate(t.Location, t.ACL)
	r.say("%s is at %s again, as before its deletion on %s; the backend must still have it", r.name, t.Location, time.Unix(t.At, 0).UTC().Format(time.DateTime))
	return nil
}

func (r *repair) absent() error {
	hint := "list names with murderctl mailbox list"
	if _, ok := r.view.Tombstone(r.name); ok {
		hint = "it was deleted: murderctl mailbox show says whether it can be brought back"
	}
	return &admin.Error{Code: 404, Message: fmt.Sprintf("no mailbox %q", r.name), Hint: hint}
}

func (r *repair) say(format string, args ...any) { r.plan.Plan = fmt.Sprintf(format, args...) }

func (r *repair) remove() {
	r.write = &mbox.Write{Kind: mbox.Remove, Name: r.name, IfIndex: r.cur.Index}
}

func (r *repair) activate(at mbox.Location, acl mbox.ACL) {
	r.write = &mbox.Write{Kind: mbox.Activate, Name: r.name, Location: at, ACL: acl, IfIndex: r.cur.Index}
	if r.cur.State == mbox.Absent {
		r.write.IfIndex = mbox.IfAbsent
	}
	r.plan.After = mailboxOf(mbox.Entry{Name: r.name, Location: at, ACL: acl, State: mbox.Active})
}

func (o *Operator) carryOut(ctx context.Context, r *repair) error {
	by := repairIdentity
	if r.req.By != "" {
		by += " " + r.req.By
	}
	if r.write != nil {
		r.write.By = mbox.Session{ID: mbox.RepairSession + o.id, Identity: by, Peer: o.id, Flags: mbox.Takeover}
		if at := r.write.Location; at != "" {
			r.write.By.Servers = []mbox.Server{at.Server()}
		}
		verdicts, err := o.node.Write(ctx, []mbox.Write{*r.write})
		switch {
		case err != nil:
			return err
		case verdicts[0].Outcome == mbox.NotPermitted:
			return outcome.Refuse("node %s may not change %s: run the command on a coordinator", o.id, r.name)
		case verdicts[0].Outcome != mbox.Done:
			return outcome.Refuse("%s was skipped: it has changed in the meantime (%s)", r.name, verdicts[0].Outcome)
		}
		// What looks like an echo of a rename is answered, but not taken.
		if e, _ := o.node.State().Get(r.name); r.write.Kind == mbox.Activate && e.State != mbox.Active {
			return outcome.Refuse("%s was deleted a moment ago: try again in a minute", r.name)
		}
	}
	for _, c := range r.resolve {
		c.Name, c.Identity, c.At = r.name, by, o.now().Unix()
		if err := o.propose(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// Detail returns all that this node's copy has about a name.
func (o *Operator) Detail(name string) admin.Detail {
	v := o.node.State()
	var d admin.Detail
	if e, ok := v.Get(mbox.Name(name)); ok {
		d.Mailbox = mailboxOf(e)
		d.ChangedAfter, d.ChangedBefore = timeline.Between(v, e.Index)
	}
	for _, c := range v.Conflict(mbox.Name(name)) {
		d.Claims = append(d.Claims, conflictOf(c))
	}
	if h, ok := v.Hold(mbox.Name(name)); ok {
		r := reservationOf(v, h)
		d.Hold = &r
	}
	if t, ok := v.Tombstone(mbox.Name(name)); ok {
		d.Tombstone = &admin.Tombstone{Mailbox: *mailboxOf(t.Entry), Deleted: time.Unix(t.At, 0).UTC()}
	}
	for c := range v.CutRenames {
		d.CutRename = d.CutRename || string(c.Name) == name
	}
	return d
}

func mailboxOf(e mbox.Entry) *admin.Mailbox {
	m := admin.MailboxOf(e)
	return &m
}
