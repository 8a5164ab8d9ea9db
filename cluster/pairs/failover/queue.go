package failover

import (
	"context"
	"slices"
	"sync"

	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/mbox"
)

// userQueue hands out each user or shared mailbox of a takeover once. Those for which a client waits come first.
type userQueue struct {
	mu           sync.Mutex
	users        map[mbox.Name]*queuedUser // by root
	urgent, rest []*queuedUser
}

type queuedUser struct {
	records        []mbox.Entry
	awaited, taken bool
}

func newUserQueue(records []mbox.Entry) *userQueue {
	q := &userQueue{users: map[mbox.Name]*queuedUser{}}
	for _, e := range records {
		root := fsm.MoveRoot(e.Name)
		u := q.users[root]
		if u == nil {
			u = new(queuedUser)
			q.users[root], q.rest = u, append(q.rest, u)
		}
		u.records = append(u.records, e)
	}
	return q
}

// serveWaiting only changes the order of a takeover, so it cannot bypass any of its checks. It returns the roots that the
// replica lacks.
func (s *Service) serveWaiting(_ context.Context, _ identity.Member, report waitingReport) ([]mbox.Name, error) {
	if q, running := s.queues.Load(report.Backend); running {
		return q.(*userQueue).expedite(report.Roots), nil
	}
	return nil, nil
}

func (q *userQueue) expedite(roots []mbox.Name) (absent []mbox.Name) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, root := range roots {
		if u := q.users[root]; u == nil {
			absent = append(absent, root)
		} else if !u.awaited {
			u.awaited, q.urgent = true, append(q.urgent, u)
		}
	}
	return absent
}

// next returns a user's records, or nil at the end.
func (q *userQueue) next() []mbox.Entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.rest) > 0 {
		var u *queuedUser
		if len(q.urgent) > 0 {
			u, q.urgent = q.urgent[0], q.urgent[1:]
		} else {
			u, q.rest = q.rest[0], q.rest[1:]
		}

		if !u.taken {
			u.taken = true
			return u.records
		}
	}
	return nil
}

// awaited reports whether a client waits for any of these records of the queue.
func (q *userQueue) awaited(records []mbox.Entry) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.ContainsFunc(records, func(e mbox.Entry) bool { return q.users[fsm.MoveRoot(e.Name)].awaited })
}
