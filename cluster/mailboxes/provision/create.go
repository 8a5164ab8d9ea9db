package provision

import (
	"cmp"
	"context"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/outcome"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrusconf/profile"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// CreateRequest describes a new user, shared mailbox or folder.
type CreateRequest struct {
	Name      string `json:"name"`
	Shared    bool   `json:"shared,omitempty"`     // the name is not a user's
	Quota     string `json:"quota,omitempty"`      // see ParseLimit; empty for the backend's default
	Backend   string `json:"backend,omitempty"`    // empty follows the placement rules
	ReuseName bool   `json:"reuse_name,omitempty"` // even if a deleted user of that name could be restored
	SameUser  bool   `json:"same_user,omitempty"`  // only the inbox is replaced: the name keeps its rights
	Line      int    `json:"line,omitempty"`       // in the operator's file, for error messages
	NoWait    bool   `json:"no_wait,omitempty"`    // for the replica: the caller sends AwaitCreated after the last of a list
}

func (s *Service) serveCreate(ctx context.Context, req CreateRequest) (QuotaReport, error) {
	if req.NoWait {
		return s.create(ctx, req)
	}
	return backends.Replicated(&s.admin, s.create)(ctx, req)
}

// AwaitRequest has CreatePlan.Synchronous.
type AwaitRequest struct {
	Backends []mbox.Server `json:"backends"`
}

func (s *Service) awaitCreated(ctx context.Context, req AwaitRequest) (_ admin.None, err error) {
	for _, server := range req.Backends {
		err = cmp.Or(err, s.admin.Replicate(ctx, server))
	}
	return admin.None{}, err
}

// create makes one mailbox, so that each has its own audit record. A request that is not from a plan may lack its parents.
func (s *Service) create(ctx context.Context, req CreateRequest) (report QuotaReport, err error) {
	d, err := s.latest(ctx)
	if err != nil {
		return QuotaReport{}, err
	}
	plan, err := s.planCreate(ctx, d, CreateList{Mailboxes: []CreateRequest{req}, planned: true})
	if err != nil {
		return QuotaReport{}, err
	}

	for _, m := range plan.Mailboxes {
		if report, err = s.createPlanned(ctx, d, m); err != nil {
			return QuotaReport{}, err
		}
		plan.Notes = append(plan.Notes, report.Notes...)
	}
	report.Notes = plan.Notes
	return report, nil
}

func (s *Service) createPlanned(ctx context.Context, d directory, req CreateRequest) (_ QuotaReport, err error) {
	name, server := mbox.Name(req.Name), mbox.Server(req.Backend)
	admin.Describe(ctx, req.Name, "on "+req.Backend)
	if err := s.checkAbsent(ctx, name); err != nil {
		return QuotaReport{}, err
	}
	var releases []release
	if d.changesHands(req) { // which spares a long list a pass over the map for each name
		if releases, _, err = s.planReuse(ctx, d, req); err != nil {
			return QuotaReport{}, err
		}
	}

	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	notes, err := s.createOn(ctx, d, server, name, releases)
	if err != nil {
		return QuotaReport{}, err
	}

	// Any spelling of the name could have become ambiguous, because others of the list are created concurrently.
	report, err := s.quota(ctx, req.Quota, func(latest directory) (mbox.Entry, error) { return latest.exactly(name) })
	if err != nil {
		return QuotaReport{}, outcome.Refuse("%s was created on %s, but check its quota with %s: %v", name, server, d.suggest("mailbox quota", name), err)
	}
	details := []string{"on " + req.Backend, "quota " + FormatKiB(report.LimitKiB)}
	for _, r := range releases {
		details = append(details, auditRemoved(r.grants)...)
	}
	admin.Describe(ctx, req.Name, details...)

	report.Notes = slices.Concat(report.Notes, notes, d.lockNotes(name))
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

// createOn first removes what the mailbox would inherit.
func (s *Service) createOn(ctx context.Context, d directory, server mbox.Server, name mbox.Name, releases []release) (_ []string, err error) {
	c, err := s.connect(ctx, server)
	if err != nil {
		return nil, err
	}
	defer func() { s.pool.put(c, err) }()
	if err := checkAbsentOn(ctx, c.Client, name); err != nil {
		return nil, err
	}

	notes, err := backends.Replicated(&s.admin, s.clearForReuse)(ctx, releases) // on any backend, so also with NoWait
	if err != nil {
		return nil, err
	}
	if _, used := d.Reuse(name); used {
		if err := s.exempt(ctx, name); err != nil {
			return nil, err
		}
	}
	if err := removeUnusedQuota(ctx, d, c.Client, name); err != nil {
		return nil, backendError(server, "removing the earlier quota of "+string(name), err)
	}
	if err := s.createMailbox(ctx, c, name); err != nil {
		return nil, err
	}
	if parent, _ := d.parentServer(name); parent != "" || !isShared(name) {
		return notes, nil
	}
	if err := s.closeShared(ctx, server, name); err != nil {
		return nil, outcome.Refuse("%s was created, but every user may be able to read it (%v): in cyradm, remove the rights of anyone", name, err)
	}
	return notes, nil
}

// closeShared removes Cyrus's default rights from a new shared mailbox. It logs in again, because Create can end the session.
func (s *Service) closeShared(ctx context.Context, server mbox.Server, name mbox.Name) error {
	d, err := s.latest(ctx)
	if err != nil {
		return err
	}
	if e, _ := d.Get(name); e.ACL != mbox.CyrusDefaultACL {
		return nil
	}

	c, err := s.dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.SetRights(ctx, name, "anyone", "")
}

// createMailbox takes the shortcuts that the backend's options allow. Without them, it must try a login for each user, because
// autocreate_users can exclude some (autocreate.c, autocreate_user).
func (s *Service) createMailbox(ctx context.Context, c *conn, name mbox.Name) error {
	options := s.profileOf(ctx, c)
	if name.IsInbox() && options.Options["autocreate_quota"] != "-1" {
		created, err := s.autocreateInTurn(ctx, c.Client, name, options)
		if created || err != nil {
			return err
		}
	}

	create := c.CreateOnDefault
	if !options.DefaultPartition {
		create, c.ended = c.Create, true
	}
	if err := create(ctx, name); err != nil {
		return changeError(c.Conn().Server, "creating", name, err)
	}
	return nil
}

// autocreateInTurn keeps inboxes from getting the same unique ID. Without defaultpartition, two processes that create their
// first inbox in the same second would choose the same one (see cyrusadmin's uniqueid.go).
func (s *Service) autocreateInTurn(ctx context.Context, c *cyrusadmin.Client, inbox mbox.Name, options profile.Profile) (bool, error) {
	if options.DefaultPartition {
		return autocreate(ctx, c, inbox)
	}

	s.autocreating.Lock()
	defer s.autocreating.Unlock()
	created, err := autocreate(ctx, c, inbox)
	if known := len(options.Options) > 0; created && known {
		sleep.For(ctx, time.Second)
	}
	return created, err
}

// autocreate logs in as a new user. Cyrus applies its autocreate options, such as the default folders, only if the inbox is
// missing at a login (imapd.c, autocreate_inbox).
func autocreate(ctx context.Context, c *cyrusadmin.Client, inbox mbox.Name) (created bool, err error) {
	c.NoteChange(ctx, mbox.ChangeMailbox, inbox)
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
