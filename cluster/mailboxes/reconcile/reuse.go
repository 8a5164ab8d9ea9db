package reconcile

import (
	"context"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// Verification of the inboxes whose login name has had another owner: see fsm.Reuse.

const (
	reuseBatch    = 500 // rows in one command
	reusePoll     = 250 * time.Millisecond
	maxReuseRetry = time.Minute
)

func reusedInboxes(v *fsm.View, server mbox.Server) []fsm.Reuse {
	return v.ReusesAt(server, fsm.ReuseNew, fsm.ReuseVerified, fsm.ReuseUnverified, fsm.ReuseReplaced)
}

func pendingInboxes(v *fsm.View, server mbox.Server) []fsm.Reuse {
	return v.ReusesAt(server, fsm.ReuseNew, fsm.ReuseUnverified)
}

// judgeReuse returns a row after its backend has reported an ID, which is zero if the inbox cannot be opened.
func judgeReuse(r fsm.Reuse, found fsm.InboxID) fsm.Reuse {
	switch {
	case !found.Known():
	case r.State == fsm.ReuseNew:
		r.State, r.ID = fsm.ReuseVerified, found
	case r.ID.Matches(found):
		r.State = fsm.ReuseVerified
	default:
		r.State = fsm.ReuseReplaced
	}
	return r
}

// verifyInboxes compares the backend's unique IDs with the recorded ones. Cyrus keeps the ID in replication and XFER
// (sync_support.c, sync_apply_mailbox), and generates another for each new mailbox (mailbox.c, mailbox_make_uniqueid).
func (c *comparison) verifyInboxes(ctx context.Context, rows []fsm.Reuse) error {
	if len(rows) == 0 {
		return nil
	}

	names := make([]mbox.Name, len(rows))
	for i, r := range rows {
		names[i] = r.Name
	}
	folders, err := c.client.States(ctx, names)
	if err != nil {
		return err
	}

	found := map[mbox.Name]fsm.InboxID{}
	for _, f := range folders {
		found[f.Name] = fsm.InboxID{UniqueID: f.UniqueID, UIDValidity: f.UIDValidity}
	}

	var changed []fsm.Reuse
	for _, r := range rows {
		next := judgeReuse(r, found[r.Name])
		if next != r {
			changed = append(changed, next)
		}
		if next.State == fsm.ReuseReplaced {
			c.report.Replaced++
		}
	}
	return c.updateReuses(ctx, changed)
}

func (s *Service) updateReuses(ctx context.Context, rows []fsm.Reuse) error {
	for batch := range slices.Chunk(rows, reuseBatch) {
		limited, cancel := context.WithTimeout(ctx, writeLimit)
		err := s.host.Propose(limited, fsm.UpdateReuses{Rows: batch})
		cancel()
		if err != nil {
			return fmt.Errorf("recording the inboxes of reused names: %w", err)
		}
	}
	return nil
}

// blockReused blocks the reused names of a backend that is down, so that nobody gets in between its start and their verification.
//
// An inbox whose ID was not read in time can never be verified, and will need an operator. Those are left alone if the backend
// had been refusing the login: a wrong password would otherwise block all of them.
func (l *leader) blockReused(ctx context.Context, server mbox.Server, refusedLogin bool) error {
	states := []fsm.ReuseState{fsm.ReuseVerified}
	if !refusedLogin {
		states = append(states, fsm.ReuseNew)
	}

	rows := l.host.State().ReusesAt(server, states...)
	for i := range rows {
		rows[i].State = fsm.ReuseUnverified
	}
	return l.updateReuses(ctx, rows)
}

// verifyPending verifies a backend's new and blocked inboxes, whose users cannot wait for a round.
func (l *leader) verifyPending(ctx context.Context, b *backend) {
	var tried []fsm.Reuse
	var retryAt time.Time
	retry := retryAfter

	for tick := time.Tick(reusePoll); ; {
		select {
		case <-ctx.Done():
			return
		case <-b.reconnected:
			tried = nil
		case <-tick:
		}

		pending := pendingInboxes(l.host.State(), b.server)
		switch {
		case len(pending) == 0:
			continue
		case !slices.Equal(pending, tried):
			retry = retryAfter
		case time.Now().Before(retryAt):
			continue
		}

		t := task{Server: b.server, PendingInboxes: true}
		report := l.work(ctx, t)
		if report.Error != "" && !report.Permanent { // another coordinator may reach the backend
			l.assign(ctx, t)
		}
		tried, retryAt, retry = pending, time.Now().Add(retry), min(2*retry, maxReuseRetry)
	}
}

// accept makes replaced inboxes the rightful ones, on an operator's request.
func (s *Service) accept(ctx context.Context, server mbox.Server, names []string) error {
	if len(names) == 0 {
		return nil
	}
	v, err := s.currentMap(ctx)
	if err != nil {
		return err
	}

	var rows []fsm.Reuse
	for _, name := range names {
		r, _ := v.Reuse(mbox.Name(name))
		if r.State != fsm.ReuseReplaced || !heldBy(v, r.Name, server) {
			return outcome.Refuse("%q is not a replaced inbox on %s: use the name that murderctl doctor prints", name, server)
		}
		r.State, r.ID = fsm.ReuseNew, fsm.InboxID{}
		rows = append(rows, r)
	}

	if err := s.updateReuses(ctx, rows); err != nil {
		return err
	}
	for _, name := range names {
		s.host.Audit(admin.SiteEvent{Kind: admin.EventAdmin, Subject: name, By: admin.CallerOf(ctx).Operator(""),
			Text: "was accepted as the user's inbox, although a restore had replaced it"})
	}
	return nil
}

func replacedFindings(v *fsm.View, server mbox.Server) (list []admin.Finding) {
	for _, r := range v.ReusesAt(server, fsm.ReuseReplaced) {
		cause := "has another inbox under this name than before, perhaps an earlier owner's from a backup"
		if !r.ID.Known() {
			cause = "has an inbox that cannot be identified, because this name was reused just before an outage"
		}
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "replaced", Subject: string(r.Name),
			Detail: fmt.Sprintf("%s %s: the user cannot open it, and mail is deferred", server, cause),
			Diagnosis: admin.Diagnose("blocked", string(r.Name)+" may be an earlier owner's inbox",
				admin.See("docs/runbooks/restore-mail.md#an-inbox-was-replaced"))})
	}
	return list
}

// unverifiedFindings names the users who are blocked because a backend's rounds keep failing.
func unverifiedFindings(v *fsm.View, server mbox.Server) []admin.Finding {
	var blocked Names
	for _, r := range v.ReusesAt(server, fsm.ReuseUnverified) {
		blocked.add(r.Name)
	}
	if blocked.Count == 0 {
		return nil
	}

	return []admin.Finding{{Level: admin.LevelProblem, Kind: "unverified", Subject: string(server), PartOf: string(server),
		Detail: fmt.Sprintf("until it is reconciled, users whose name has had another inbox are blocked, and their mail is deferred (%s)", blocked.examples()),
		Diagnosis: admin.Diagnose("blocked", "Some users of "+string(server)+" are blocked",
			admin.Run(admin.Suggest("backend check", server)))}}
}
