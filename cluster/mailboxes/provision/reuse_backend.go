package provision

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/mbox"
)

// An inbox that is created directly at a backend first shows in the map. The leader then removes the earlier user's rights.
const (
	pendingInterval = 2 * time.Second
	maxPendingSize  = 60 << 10 // it must fit a setting
)

// pendingRelease lists the rights, so that a retry spares those that the new user has been given since.
type pendingRelease struct {
	Inbox  mbox.Name `json:"inbox"`
	Grants []Grant   `json:"grants,omitempty"` // nil for all, if they were too many to list
	Since  time.Time `json:"since"`
}

func pendingReleases(v *fsm.View) (list []pendingRelease) {
	for _, setting := range records(v, settingPending) {
		var p pendingRelease
		if json.Unmarshal([]byte(setting.Value), &p) == nil {
			list = append(list, p)
		}
	}
	return list
}

// followReuses is the leader task. It records the work apart from doing it, so that a backend that hangs cannot delay the record.
func (s *Service) followReuses(ctx context.Context, _ *lead.Term) {
	var worker sync.WaitGroup
	defer worker.Wait()
	worker.Go(func() { s.releaseAllPending(ctx) })

	for seen := s.host.State(); ; {
		changed, v := s.host.Changed(), s.host.State()
		for _, inbox := range lineage.ReusedInboxes(seen, v) {
			if err := s.noteReuse(ctx, directory{v, s.admin.Namespace()}, inbox); err != nil {
				s.host.Log.Warn("a reused name may keep its rights", "mailbox", inbox, "err", err)
			}
		}
		seen = v

		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

func (s *Service) noteReuse(ctx context.Context, d directory, inbox mbox.Name) error {
	arrivals := lineage.Arrivals(d.View, inbox)
	if d.ClusterVersion() < fsm.Version8 || s.isExempt(d.View, inbox) || d.returns(arrivals[len(arrivals)-1].From, inbox) {
		return s.record(ctx, settingExempt, inbox, "")
	}

	user, _ := d.ns.Owner(inbox)
	p := pendingRelease{Inbox: inbox, Grants: d.grantsOf(user)[user], Since: s.host.Now()}
	if err := s.unbind(ctx, d, user); err != nil || len(p.Grants) == 0 {
		return err
	}
	value, err := json.Marshal(p)
	if len(value) > maxPendingSize {
		value, err = json.Marshal(pendingRelease{Inbox: inbox, Since: p.Since})
	}
	if err != nil {
		return err
	}
	return s.record(ctx, settingPending, inbox, string(value))
}

func (s *Service) releaseAllPending(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pendingInterval):
		}
		for _, p := range pendingReleases(s.host.State()) {
			_ = s.releasePending(ctx, p) // it stays pending, and is a finding
		}
	}
}

func (s *Service) releasePending(ctx context.Context, p pendingRelease) error {
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	d := directory{s.host.State(), s.admin.Namespace()}
	r := release{inUse: true}
	r.user, _ = d.ns.Owner(p.Inbox)
	if p.Grants == nil {
		p.Grants = d.grantsOf(r.user)[r.user]
	}
	r.grants = slices.DeleteFunc(p.Grants, func(g Grant) bool {
		e, _ := d.Get(g.Mailbox)
		_, remains := maps.Collect(e.ACL.Entries)[g.identifier(r.user)]
		return !remains && !e.Transfer // a transfer hides the ACL
	})

	if _, err := s.release(ctx, r); err != nil {
		return err
	}
	s.auditRelease(r, "", nil)
	return s.record(ctx, settingPending, p.Inbox, "")
}

func (s *Service) findings() (list []admin.Finding) {
	if _, err := s.host.Leading(); err == nil {
		for _, p := range pendingReleases(s.host.State()) {
			if s.host.Now().Sub(p.Since) > 2*pendingInterval {
				list = append(list, p.finding())
			}
		}
	}
	return list
}

func (p pendingRelease) finding() admin.Finding {
	return admin.Finding{Level: admin.LevelProblem, Kind: "reused-name", Subject: string(p.Inbox),
		Detail: fmt.Sprintf("the name's earlier rights cannot be removed yet (%s): the leader must log in to their backends", some(describeGrants(p.Grants))),
		Diagnosis: admin.Diagnose("inherits", string(p.Inbox)+" has the rights of an earlier user",
			admin.Run("murderctl backend check"), admin.See(reuseHelp))}
}
