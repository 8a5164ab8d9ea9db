package provision

import (
	"context"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// Frontends have the leader release the names that change hands over IMAP. The leader decides from the map alone, and touches
// no name that has an inbox.
var callRelease = service.Method[nameChange, service.None]{Name: "provision-release", Access: service.Frontends}

const releaseTimeout = time.Minute

type nameChange struct {
	Inbox mbox.Name `json:"inbox"`
	From  mbox.Name `json:"from,omitempty"`  // the mailbox that is about to be renamed to Inbox
	Freed bool      `json:"freed,omitempty"` // Inbox was just deleted or renamed; otherwise it is about to be created
	// Subject is that of the token whose login creates Inbox. Its binding is the new user's.
	Subject string `json:"subject,omitempty"`
}

// ClearName removes what a new inbox would inherit from an earlier user. from is the mailbox that is renamed to it, if any.
func (s *Service) ClearName(ctx context.Context, inbox, from mbox.Name, subject string) error {
	if _, used := s.host.State().Reuse(inbox); !used {
		return nil
	}
	return s.requestRelease(ctx, nameChange{Inbox: inbox, From: from, Subject: subject})
}

// FreeName follows the rename or deletion of an inbox. The name's rights go to the new name, or are removed.
func (s *Service) FreeName(ctx context.Context, inbox mbox.Name) error {
	return s.requestRelease(ctx, nameChange{Inbox: inbox, Freed: true})
}

func (s *Service) requestRelease(ctx context.Context, c nameChange) error {
	if s.host.State().ClusterVersion() < fsm.Version8 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	_, err := callRelease.Leader(ctx, s.host, c)
	return err
}

func (s *Service) serveRelease(ctx context.Context, peer identity.Member, c nameChange) (service.None, error) {
	return backends.Replicated(&s.admin, func(ctx context.Context, c nameChange) (service.None, error) { return s.releaseFor(ctx, peer, c) })(ctx, c)
}

// releaseFor handles one name at a time. A client's parallel logins all request the same, and SharesFiles must not overlap.
func (s *Service) releaseFor(ctx context.Context, peer identity.Member, c nameChange) (service.None, error) {
	select {
	case s.releasing <- struct{}{}:
		defer func() { <-s.releasing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	v, err := s.admin.Latest(ctx)
	if err != nil {
		return nil, err
	}

	d, inbox := directory{v, s.admin.Namespace()}, c.Inbox
	_, used := d.Reuse(inbox)
	if _, exists := d.Get(inbox); exists || !used || inbox == d.ns.Inbox(mbox.UserID(s.admin.Authname())) {
		return nil, nil
	}
	if c.Freed {
		r := d.releaseOf(inbox, d.renamedTo(inbox))
		s.auditRelease(r, peer.Node, s.finishRelease(ctx, &r))
		return nil, nil
	}
	if s.isExempt(v, inbox) {
		return nil, nil
	}

	if m := (CreateRequest{Name: string(inbox)}); d.changesHands(m) && !d.returns(c.From, inbox) {
		m.ReuseName, m.Backend = true, string(d.formerHome(inbox))
		releases, _, err := s.planReuse(ctx, d, m)
		if err != nil {
			return nil, err
		}
		releases[0].keepBinding = c.Subject != "" && v.MayBind(string(releases[0].user), c.Subject)
		notes, err := s.clearForReuse(ctx, releases)
		if err != nil {
			return nil, err
		}
		s.auditRelease(releases[0], peer.Node, notes)
	}
	return nil, s.exempt(ctx, inbox)
}

// auditRelease records a release that no operator has seen a plan of.
func (s *Service) auditRelease(r release, node string, notes []string) {
	if r.heir != "" && len(r.grants) > 0 {
		notes = append(notes, "they were given to "+string(r.heir))
	}
	if details := append(auditRemoved(r.grants), notes...); len(details) > 0 {
		s.host.Audit(admin.SiteEvent{Subject: string(r.user), From: node, Text: "was cleared as a user name (" + strings.Join(details, "; ") + ")"})
	}
}
