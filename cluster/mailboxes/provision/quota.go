package provision

import (
	"context"
	"fmt"

	"murder/cluster/admin"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// QuotaRequest reads or sets a storage quota.
type QuotaRequest struct {
	Name   string `json:"name"`             // as typed: a user or a mailbox
	Shared bool   `json:"shared,omitempty"` // the name is not a user's
	Limit  string `json:"limit"`            // see ParseLimit; empty changes nothing
}

// QuotaReport is the storage quota that applies to a mailbox. A limit of -1 means none.
type QuotaReport struct {
	Name        mbox.Name   `json:"name"`
	Server      mbox.Server `json:"server"`
	Root        mbox.Extern `json:"root,omitempty"`
	UsedKiB     int64       `json:"used_kib"`
	LimitKiB    int64       `json:"limit_kib"`
	PreviousKiB int64       `json:"previous_kib"` // the limit before the request
	Notes       []string    `json:"notes,omitempty"`
}

// Quota sets the storage limit, if the request has one, and returns the quota as Cyrus then reports it.
func (s *Service) Quota(ctx context.Context, req QuotaRequest) (QuotaReport, error) {
	return s.quota(ctx, req.Limit, func(d directory) (mbox.Entry, error) { return d.find(req.Name, req.Shared) })
}

// quota is Quota for the mailbox that find returns from the latest map.
func (s *Service) quota(ctx context.Context, typedLimit string, find func(directory) (mbox.Entry, error)) (_ QuotaReport, err error) {
	set := typedLimit != ""
	limit, err := ParseLimit(typedLimit)
	if set && err != nil {
		return QuotaReport{}, err
	}
	d, err := s.latest(ctx)
	if err != nil {
		return QuotaReport{}, err
	}
	root, err := find(d)
	if err == nil && set {
		admin.Describe(ctx, string(root.Name), "limit "+FormatKiB(limit))
		_, err = d.tree(root)
	}
	if err != nil {
		return QuotaReport{}, err
	}

	owner, _ := d.ns.Owner(root.Name)
	if err := admin.MayChange(ctx, owner); err != nil {
		return QuotaReport{}, err
	}

	server := root.Location.Server()
	c, err := s.connect(ctx, server)
	if err != nil {
		return QuotaReport{}, err
	}
	defer func() { s.pool.put(c, err) }()

	var before cyrusadmin.Storage
	if set {
		before, err = c.SetStorage(ctx, root.Name, limit)
		if err != nil {
			return QuotaReport{}, backendError(server, "setting the quota of "+string(root.Name), err)
		}
		admin.Describe(ctx, string(root.Name), "limit "+FormatKiB(limit), "previously "+FormatKiB(before.Limit))
	}

	now, err := c.Storage(ctx, root.Name)
	if err == nil && now.Limit == cyrusadmin.Unlimited {
		now.Used, err = usedKiB(ctx, c.Client, d.subtree(root.Name))
	}
	if err != nil {
		return QuotaReport{}, backendError(server, "reading the quota of "+string(root.Name), err)
	}
	if !set {
		before = now
	}
	return QuotaReport{Name: root.Name, Server: server, Root: now.Root, UsedKiB: now.Used, LimitKiB: now.Limit,
		PreviousKiB: before.Limit, Notes: quotaNotes(before, now)}, nil
}

// removeUnusedQuota removes the quota root that a folder or shared mailbox has left under a free name. Cyrus does that
// only for a user (user.c, user_deletequotaroots).
func removeUnusedQuota(ctx context.Context, d directory, c *cyrusadmin.Client, name mbox.Name) error {
	if name.IsInbox() || len(d.subtree(name)) > 0 {
		return nil
	}
	return c.RemoveQuota(ctx, name)
}

func usedKiB(ctx context.Context, c *cyrusadmin.Client, folders []mbox.Name) (int64, error) {
	size, err := c.Size(ctx, folders)
	return int64((size + 1023) / 1024), err
}

func quotaNotes(before, now cyrusadmin.Storage) (notes []string) {
	switch {
	case now.Root != "" && !now.Own:
		notes = append(notes, fmt.Sprintf("It has no quota of its own, and counts towards that of %s.", now.Root))
	case before.Root != "" && !before.Own:
		notes = append(notes, fmt.Sprintf("It no longer counts towards the quota of %s.", before.Root))
	}
	if now.Limit != cyrusadmin.Unlimited && now.Used >= now.Limit {
		notes = append(notes, "It is over quota, so Cyrus accepts no new mail for it.")
	}
	return notes
}
