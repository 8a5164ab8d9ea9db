package nearquota

import (
	"context"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

// A backend gets at most 1,000 commands a second, and fewer if it is slow.
const (
	batchSize  = 100
	batchPause = 100 * time.Millisecond
)

func isInboxOn(e mbox.Entry, server mbox.Server) bool {
	return e.Name.IsInbox() && e.Location.Server() == server && !e.Missing
}

func (s *Service) allInboxes(server mbox.Server) (names []mbox.Name) {
	s.walking.Lock()
	defer s.walking.Unlock()

	s.host.State().AscendAtWithoutACL(string(server), func(e mbox.Entry) bool {
		if isInboxOn(e, server) {
			names = append(names, e.Name)
		}
		return true
	})
	return names
}

func (s *Service) listedInboxes(server mbox.Server, r reading) (names []mbox.Name) {
	v := s.host.State()
	for _, u := range r.users {
		if e, ok := v.Get(mbox.Name(u.Root)); ok && isInboxOn(e, server) {
			names = append(names, e.Name)
		}
	}
	return names
}

func (s *Service) read(ctx context.Context, server mbox.Server, inboxes []mbox.Name) (found tally, _ error) {
	if len(inboxes) == 0 {
		return found, nil
	}
	c, err := s.admin.Dial(ctx, server)
	if err != nil {
		return found, err
	}
	defer c.Close()

	for batch := range slices.Chunk(inboxes, batchSize) {
		quotas, refused, err := c.OwnStorage(ctx, batch)
		if err != nil {
			return found, err
		}
		if refused != nil {
			found.refused = refused
		}
		for name, q := range quotas {
			found.add(admin.InboxQuota{Server: string(server),
				UserQuota: admin.UserQuota{Root: string(name), Resource: "STORAGE", Used: q.Used, Limit: q.Limit}})
		}

		select {
		case <-time.After(batchPause):
		case <-ctx.Done():
			return found, ctx.Err()
		}
	}
	return found, nil
}
