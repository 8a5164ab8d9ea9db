package reconcile

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/migration"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// If a node dies between committing ACTIVATE and replying, Cyrus removes the new mailbox and its record stays (mboxlist.c,
// mboxlist_createmailbox). A round would repair that, but there are none during a migration. Instead the leader verifies new
// records without changing them, and doctor names the wrong ones.

const (
	verifyEvery = 15 * time.Second
	verifyLimit = time.Minute
)

// setVerifying starts or stops the verification of a backend. The caller holds leader.mu.
func (l *leader) setVerifying(b *backend, wanted bool) {
	switch {
	case wanted && b.stopVerifying == nil && !l.ended:
		ctx, stop := context.WithCancel(l.ctx)
		b.stopVerifying = stop
		l.wg.Go(func() { l.verifyNewRecords(ctx, b) })
	case !wanted && b.stopVerifying != nil:
		b.stopVerifying()
		b.stopVerifying = nil
	}
}

// verifyNewRecords runs for one backend until ctx ends.
func (l *leader) verifyNewRecords(ctx context.Context, b *backend) {
	var verified uint64 // a log index
	var lacking []mbox.Entry

	for pause := time.Duration(0); sleep.For(ctx, pause); pause = verifyEvery {
		v := l.host.State()
		found, err := l.lacks(ctx, b.server, recordsToVerify(v, b.server, verified, lacking))
		if err == nil {
			verified, lacking = v.Index(), found
		}

		l.mu.Lock()
		b.lacking, b.unverified = lacking, err
		l.mu.Unlock()
	}
}

// verifies reports whether new records are verified in place of rounds.
func (s *Service) verifies() bool {
	return migration.PhaseOf(s.host.State()).Decides() && s.admin.Authname() != "" && s.cfg.Every() > 0
}

// recordsToVerify returns a backend's active records that it lacked before, or that have a history after a log index.
func recordsToVerify(v *fsm.View, server mbox.Server, after uint64, lacking []mbox.Entry) []mbox.Entry {
	records := map[mbox.Name]mbox.Entry{}
	add := func(name mbox.Name) {
		if e, _ := v.Get(name); e.State == mbox.Active && e.Location.Server() == server {
			records[name] = e
		}
	}

	for _, e := range lacking {
		add(e.Name)
	}
	for event := range v.LatestEvents {
		if event.Index <= after {
			break
		}
		add(event.Name)
	}

	return slices.SortedFunc(maps.Values(records), func(a, b mbox.Entry) int { return mbox.OrderDB.Compare(a.Name, b.Name) })
}

// lacks returns the records whose mailboxes a backend denies, and cannot open a moment later either.
func (s *Service) lacks(ctx context.Context, server mbox.Server, records []mbox.Entry) ([]mbox.Entry, error) {
	if len(records) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, verifyLimit)
	defer cancel()

	client, err := s.dial(ctx, server)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	naming, err := client.Naming(ctx)
	if err != nil {
		return nil, err
	}

	c, items := comparison{client: client}, make([]item, len(records))
	for i, e := range records {
		items[i] = item{ext: naming.External(e.Name), record: e}
	}
	denied, err := c.ask(ctx, items, nil, func(it *item, _ cyrusadmin.Answer) bool { return it.answer.Presence == cyrusadmin.Absent })
	if err != nil || len(denied) == 0 {
		return nil, err
	}

	sleep.For(ctx, settle)
	opened, err := c.describe(ctx, denied)
	if err != nil {
		return nil, err
	}
	var lacking []mbox.Entry
	for _, it := range denied {
		if _, opens := opened[it.record.Name]; !opens {
			lacking = append(lacking, it.record)
		}
	}
	return lacking, nil
}

// verificationFindings reports the last verification. The caller holds leader.mu.
func (b *backend) verificationFindings(v *fsm.View) []admin.Finding {
	var list []admin.Finding
	for _, e := range b.lacking {
		if now, _ := v.Get(e.Name); now == e && len(list) < maxExamples {
			list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "unconfirmed", Subject: string(e.Name),
				Detail: fmt.Sprintf("is in the map, but %s does not have it; its creation may have been interrupted", b.server),
				Diagnosis: admin.Diagnose("absent", string(e.Name)+" may not exist on its backend",
					admin.Do("check that the volumes are mounted").On(string(b.server)),
					admin.Run(admin.Suggest("mailbox remove-record", e.Name)).When("if the mailbox never existed"))})
		}
	}

	if b.unverified != nil {
		list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "reconcile", Subject: string(b.server),
			Detail: "its new mailboxes cannot be verified: " + b.unverified.Error(),
			Diagnosis: admin.Diagnose("unverified", "New mailboxes on "+string(b.server)+" are not verified",
				admin.Run(admin.Suggest("backend check", b.server)))})
	}
	return list
}
