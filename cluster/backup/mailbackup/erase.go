package mailbackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/mailboxes/provision"
	"murder/cluster/service"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

type userQuery struct {
	Name     mbox.Name `json:"name"`
	Identity string    `json:"identity,omitempty"`
}

var (
	callFindUser  = service.Method[userQuery, []provision.Saved]{Name: "mail-backup-find-user"}
	callEraseUser = service.Method[userQuery, []string]{Name: "mail-backup-erase-user"}
)

// FindUser implements provision.Backups.
func (s *Service) FindUser(ctx context.Context, name mbox.Name, identity string) ([]provision.Saved, []string) {
	return gather(ctx, s, callFindUser, userQuery{name, identity})
}

// EraseUser implements provision.Backups.
func (s *Service) EraseUser(ctx context.Context, name mbox.Name, identity string) (remains, failures []string) {
	return gather(ctx, s, callEraseUser, userQuery{name, identity})
}

func gather[T any](ctx context.Context, s *Service, call service.Method[userQuery, []T], q userQuery) (all []T, failures []string) {
	for _, r := range call.Collect(ctx, s.host, s.Nodes(), q) {
		if all = append(all, r.Out...); r.Err != nil {
			failures = append(failures, fmt.Sprintf("the repository of %s may have the user's mail: %s", r.Node.ID, brief(r.Err.Error())))
		}
	}
	return all, failures
}

// entries returns the backups of a query. Cyrus can give two users one identity, and then the name decides; others has the rest.
func (q userQuery) entries(ctx context.Context, repo *mailrepo.Repository) (own, others []mailrepo.Entry, _ error) {
	all, err := repo.History(ctx, func(e mailrepo.Entry) bool {
		return e.Identity == q.Identity || q.Identity == "" && e.Name == q.Name
	})

	twins := slices.ContainsFunc(all, func(e mailrepo.Entry) bool { return e.ID != all[0].ID })
	for _, e := range all {
		if twins && !slices.ContainsFunc(all, func(named mailrepo.Entry) bool { return named.ID == e.ID && named.Name == q.Name }) {
			others = append(others, e)
		} else {
			own = append(own, e)
		}
	}
	return own, others, err
}

func (s *Service) findUser(ctx context.Context, q userQuery) (found []provision.Saved, _ error) {
	repo, err := s.Repository(ctx)
	if err != nil {
		return nil, err
	}

	entries, _, err := q.entries(ctx, repo)
	for _, e := range entries {
		if !slices.ContainsFunc(found, func(f provision.Saved) bool { return f.Identity == e.Identity && f.Name == e.Name }) {
			found = append(found, provision.Saved{Node: s.host.ID, Identity: e.Identity, Name: e.Name, Last: e.Saved})
		}
	}
	return found, err
}

func (s *Service) eraseUser(ctx context.Context, q userQuery) (remains []string, _ error) {
	remains = []string{fmt.Sprintf("in the repository of %s, the user's names in the lists of runs and in the map, until those expire", s.host.ID)}
	if location := s.cfg.Settings().Repository; strings.HasPrefix(location, "s3:") && !s.knowledge().record.Unversioned {
		remains = append(remains, fmt.Sprintf("any noncurrent versions of the user's objects in %s, until its lifecycle rule removes them", location))
	}

	err := s.Exclusive(ctx, func(repo *mailrepo.Repository) error {
		own, others, err := q.entries(ctx, repo)
		if err != nil {
			return err
		}
		if len(others) > 0 {
			remains = append(remains, fmt.Sprintf("on %s, the backups of %s, which has the same unique ID", s.host.ID, others[0].Name))
		} else { // also what a first backup has written before it was interrupted
			own = append(own, mailrepo.Entry{ID: mailrepo.AccountID(q.Identity)})
		}
		return s.eraseAccounts(ctx, repo, own)
	})
	return remains, err
}

// eraseAccounts sweeps only if that is due, so that the next run's sweep also completes an erasure.
func (s *Service) eraseAccounts(ctx context.Context, repo *mailrepo.Repository, entries []mailrepo.Entry) error {
	erased, err := repo.Erased(ctx)
	for _, e := range entries {
		if err == nil && !erased[e.ID] {
			err, erased[e.ID] = repo.Erase(ctx, e.ID), true
		}
	}
	health, unread := repo.Health(ctx)
	if err := cmp.Or(err, unread); err != nil || !health.Swept.IsZero() {
		return err
	}

	var readers int
	if s.gate.change(func() { readers = s.gate.readers }); readers > 0 {
		return errors.New("large messages stay until a restore, export or verification has ended")
	}
	cfg := s.cfg.Settings()
	return repo.Sweep(ctx, mailrepo.Policy{KeepDays: cfg.KeepDays, KeepMonths: cfg.KeepMonths}, s.host.Now())
}
