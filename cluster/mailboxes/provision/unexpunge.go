package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrustool"
	"murder/internal/mbox"
	"murder/internal/unexpunge"
)

// maxUnexpunges limits the requests that a node serves at once, and so their memory.
const maxUnexpunges = 4

// UnexpungeRequest selects deleted messages.
type UnexpungeRequest struct {
	Name   string    `json:"name"`             // as typed: a user or a mailbox
	Shared bool      `json:"shared,omitempty"` // the name is not a user's
	Only   bool      `json:"only,omitempty"`   // without the folders below it
	Since  time.Time `json:"since,omitzero"`   // of the deletion
	Until  time.Time `json:"until,omitzero"`
	// Apply carries out the plan with this Fingerprint. Otherwise only the plan is returned.
	Apply       bool   `json:"apply,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

// UnexpungeReport is the plan, or what came of it.
type UnexpungeReport struct {
	Name        mbox.Name         `json:"name"`
	Server      mbox.Server       `json:"server"`
	Messages    int               `json:"messages"`
	Folders     []unexpunge.Total `json:"folders"`
	Notes       []string          `json:"notes,omitempty"`
	Obstacle    string            `json:"obstacle,omitempty"` // why the plan cannot be applied
	Fingerprint string            `json:"fingerprint"`
	Applied     bool              `json:"applied"`
}

func (s *Service) unexpunge(ctx context.Context, req UnexpungeRequest) (UnexpungeReport, error) {
	defer s.unexpunges.Add(-1)
	if s.unexpunges.Add(1) > maxUnexpunges {
		return UnexpungeReport{}, outcome.Refuse("%s is already working on %d restores: try again later", s.host.ID, maxUnexpunges)
	}
	d, err := s.latest(ctx)
	if err != nil {
		return UnexpungeReport{}, err
	}
	root, query, err := d.unexpungeQuery(ctx, req)
	if err != nil {
		return UnexpungeReport{}, err
	}

	report := UnexpungeReport{Name: root.Name, Server: root.Location.Server()}
	c, err := s.dial(ctx, report.Server)
	if err != nil {
		return report, err
	}
	defer c.Close()

	plan, err := report.plan(ctx, c, query)
	report.Notes = append(report.Notes, d.deletedFolderNotes(root.Name, query)...)
	switch {
	case err != nil || !req.Apply:
		return report, err
	case req.Fingerprint != report.Fingerprint:
		return report, outcome.Refuse("the deleted messages of %s have changed since the plan was made: review the new plan", root.Name)
	case report.Obstacle != "":
		return report, outcome.Refuse("%s", report.Obstacle)
	}

	err = s.applyUnexpunge(ctx, plan, &report)
	admin.Describe(ctx, string(root.Name), report.auditDetails()...)
	return report, err
}

// unexpungeQuery selects no deleted folders, which can be those of an earlier user of the name.
func (d directory) unexpungeQuery(ctx context.Context, req UnexpungeRequest) (root mbox.Entry, q unexpunge.Query, err error) {
	if !req.Until.IsZero() && req.Until.Before(req.Since) {
		return root, q, outcome.Refuse("the period ends before it begins: give an earlier time for \"since\"")
	}
	if root, err = d.find(req.Name, req.Shared); err != nil {
		return root, q, err
	}
	owner, personal := d.ns.Owner(root.Name)
	if err := admin.MayChange(ctx, owner); err != nil {
		return root, q, err
	}

	q = unexpunge.Query{Since: req.Since, Until: req.Until}
	q.From = func(name mbox.Name) bool {
		return name == root.Name || !req.Only && name.Below(root.Name)
	}
	if personal {
		q.Folders = d.subtree(fsm.MoveRoot(root.Name))
	} else {
		q.Folders = slices.DeleteFunc(d.subtree(root.Name), func(name mbox.Name) bool {
			e, _ := d.Get(name)
			return e.Location.Server() != root.Location.Server()
		})
	}
	return root, q, d.checkInService(root.Location.Server(), q.Folders...)
}

// checkInService refuses mailboxes unless their users reach them on this server.
func (d directory) checkInService(server mbox.Server, names ...mbox.Name) error {
	for _, name := range names {
		e, exists := d.Get(name)
		if !exists {
			return outcome.Refuse("%s has just been deleted or renamed", name)
		}
		if d.OwnerInDoubt(name) {
			return outcome.Refuse("%s may belong to an earlier user of that name: see murderctl doctor", name)
		}
		if err := d.checkSettled(e); err != nil {
			return err
		}
		if at := e.Location.Server(); at != server {
			return outcome.Refuse("%s is on %s, not on %s: all folders of a user must be on one backend", name, at, server)
		}
	}
	return nil
}

func (r *UnexpungeReport) plan(ctx context.Context, c *cyrusadmin.Client, q unexpunge.Query) (*unexpunge.Plan, error) {
	ns := c.Namespace()
	external, _ := ns.View("", true, false).External(r.Name) // an administrator has a name for each
	byHand := fmt.Sprintf("follow docs/reference/restores.md#use-cyruss-unexpunge, and list a folder's messages on %s: %s",
		r.Server, cyrustool.Command("unexpunge", "-l", "--", admin.ShellWord(external)))
	if !c.CanReappend() {
		return nil, outcome.Refuse("before Cyrus 3.6, a remote restore could collide with a delivery: %s", byHand)
	}

	plan, err := unexpunge.Find(ctx, c, q)
	if errors.Is(err, unexpunge.ErrTooMany) {
		return nil, outcome.Refuse("%v: choose a shorter one. Or, %s", err, byHand)
	} else if err != nil {
		return nil, backendError(r.Server, "looking for deleted messages", err)
	}

	r.Fingerprint = plan.Fingerprint()
	r.describe(plan, plan.Totals())
	if r.Obstacle, err = QuotaObstacle(ctx, c, r.Folders); err != nil {
		return nil, backendError(r.Server, "reading the quota", err)
	}
	return plan, nil
}

// QuotaObstacle keeps a restore, to which Cyrus applies no quota, from stopping the user's new mail.
func QuotaObstacle(ctx context.Context, c *cyrusadmin.Client, folders []unexpunge.Total) (string, error) {
	after := make(map[mbox.Extern]cyrusadmin.Storage)
	for _, f := range folders {
		quota, err := c.Storage(ctx, f.Name)
		if err != nil {
			return "", err
		}
		if earlier, ok := after[quota.Root]; ok {
			quota = earlier
		}

		quota.Used += int64((f.Bytes + 1023) / 1024)
		if quota.Messages != nil {
			quota.Messages.Used += int64(f.Messages)
		}
		after[quota.Root] = quota
	}

	const full = "%s would use %s of its quota of %s, and get no new mail: raise the quota, or restore fewer messages"
	for _, root := range slices.Sorted(maps.Keys(after)) {
		switch q := after[root]; {
		case q.Limit != cyrusadmin.Unlimited && q.Used >= q.Limit:
			return fmt.Sprintf(full, root, FormatKiB(q.Used), FormatKiB(q.Limit)), nil
		case q.Messages != nil && q.Messages.Used >= q.Messages.Limit:
			return fmt.Sprintf(full, root, admin.Number(int(q.Messages.Used)), admin.Count(int(q.Messages.Limit), "message")), nil
		}
	}
	return "", nil
}

func (s *Service) applyUnexpunge(ctx context.Context, plan *unexpunge.Plan, r *UnexpungeReport) error {
	written := false // also if the response was lost
	done, err := plan.Apply(ctx, func(name mbox.Name) error {
		d, err := s.latest(ctx)
		if err != nil {
			return err
		}
		written = true
		return d.checkInService(r.Server, name)
	})
	r.describe(plan, done)
	r.Applied = err == nil

	if written {
		ctx, cancel := uninterrupted(ctx)
		defer cancel()
		err = cmp.Or(err, s.cfg.Backends.Disks.Flush(ctx, r.Server))
	}

	if err != nil {
		return &admin.Error{Code: http.StatusBadGateway, Hint: "repeat it to continue; nothing is restored twice",
			Message: fmt.Sprintf("the restore on %s stopped after %s: %v", r.Server, admin.Count(r.Messages, "message"), err)}
	}
	return nil
}

func (r *UnexpungeReport) auditDetails() []string {
	var names []mbox.Name
	for _, f := range r.Folders {
		names = append(names, f.Name)
	}
	return []string{admin.Count(r.Messages, "message") + " to " + admin.CountNames(names, "folder")}
}
