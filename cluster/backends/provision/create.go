package provision

import (
	"context"
	"fmt"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/outcome"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// CreateRequest describes a new user, shared mailbox or folder.
type CreateRequest struct {
	Name      string `json:"name"`
	Shared    bool   `json:"shared,omitempty"`     // the name is not a user's
	Quota     string `json:"quota,omitempty"`      // see ParseLimit; empty for the backend's default
	Backend   string `json:"backend,omitempty"`    // empty follows the placement rules
	ReuseName bool   `json:"reuse_name,omitempty"` // even if a deleted user of that name could be restored
	Line      int    `json:"line,omitempty"`       // in the operator's file, for error messages
}

// create makes one mailbox, so that each has its own audit record.
func (s *Service) create(ctx context.Context, req CreateRequest) (QuotaReport, error) {
	plan, err := s.planCreate(ctx, CreateList{Mailboxes: []CreateRequest{req}})
	if err != nil {
		return QuotaReport{}, err
	}
	req = plan.Mailboxes[0]
	name, server := mbox.Name(req.Name), mbox.Server(req.Backend)
	admin.Describe(ctx, req.Name, "on "+req.Backend)
	if err := s.checkAbsent(ctx, name); err != nil {
		return QuotaReport{}, err
	}

	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	if err := s.createOn(ctx, server, name); err != nil {
		return QuotaReport{}, err
	}

	report, err := s.Quota(ctx, QuotaRequest{Name: req.Name, Shared: req.Shared, Limit: req.Quota})
	if err != nil {
		return QuotaReport{}, outcome.Refuse("%s was created on %s, but check its quota with %s: %v", name, server, admin.Suggest("mailbox quota", req.Name), err)
	}
	admin.Describe(ctx, req.Name, "on "+req.Backend, "quota "+FormatKiB(report.LimitKiB))

	report.Notes = append(report.Notes, plan.Notes...)
	user, _ := s.admin.Namespace().Owner(name)
	if _, locked := s.host.State().UserLock(string(user)); locked && name.IsInbox() {
		report.Notes = append(report.Notes, fmt.Sprintf("The name %s is locked, so logins are refused: see murderctl user locks.", user))
	}
	if e, _ := s.host.State().Get(name); e.ACL.RightsOf("anyone", nil).Has(mbox.Read) {
		report.Notes = append(report.Notes, fmt.Sprintf("Every user can read %s. To change that, see docs/guides/mailboxes.md#create-a-shared-mailbox.", name))
	}
	return report, nil
}

// checkAbsent queries every backend while the map may be incomplete. A second mailbox of the name would hide the first one's mail.
func (s *Service) checkAbsent(ctx context.Context, name mbox.Name) error {
	v := s.host.State()
	if !v.Incomplete() {
		return nil
	}
	for _, server := range s.cfg.Backends.Names(backends.InUse) {
		if v.Standby(server) {
			continue
		}
		c, err := s.dial(ctx, server)
		if err == nil {
			err = checkAbsentOn(ctx, c, name)
			c.Close()
		}
		if err != nil {
			return outcome.Refuse("the map is new or restored, so every backend must confirm that it lacks %s: %v", name, err)
		}
	}
	return nil
}

func checkAbsentOn(ctx context.Context, c *cyrusadmin.Client, name mbox.Name) error {
	presence, err := c.Lookup(ctx, name)
	switch server := c.Conn().Server; {
	case err != nil:
		return backendError(server, "looking up "+string(name), err)
	case presence == cyrusadmin.Present:
		return outcome.Refuse("%s already has %s, although the map does not: see murderctl doctor", server, name)
	}
	return nil
}

func (s *Service) createOn(ctx context.Context, server mbox.Server, name mbox.Name) error {
	c, err := s.dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := checkAbsentOn(ctx, c, name); err != nil {
		return err
	}

	if name.IsInbox() {
		created, err := autocreate(ctx, c, name)
		if created || err != nil {
			return err
		}
	}
	if err := c.Create(ctx, name); err != nil {
		return changeError(server, "creating", name, err)
	}
	return nil
}

// autocreate logs in as a new user. Cyrus applies its autocreate options, such as the default folders, only if the inbox is
// missing at a login (imapd.c, autocreate_inbox).
func autocreate(ctx context.Context, c *cyrusadmin.Client, inbox mbox.Name) (created bool, err error) {
	user, _ := c.Namespace().Owner(inbox)
	if session, err := c.AsUser(ctx, user); err == nil { // a user who cannot log in still needs the inbox
		session.Close()
	}

	presence, err := c.Lookup(ctx, inbox)
	if err != nil {
		return false, changeError(c.Conn().Server, "creating", inbox, err)
	}
	return presence == cyrusadmin.Present, nil
}
