package recovery

import (
	"context"
	"maps"
	"slices"
	"sync"

	"murder/fsm"
	"murder/internal/mbox"
)

// StandbyCopies asks the replica of a backend, and all fenced backends, which of some mailboxes they have. Their copies are no
// conflicts, so the map does not know them. unknown are the servers that cannot be asked.
func (s *Service) StandbyCopies(ctx context.Context, server mbox.Server, names []mbox.Name) (has map[mbox.Server][]mbox.Name, unknown []mbox.Server) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	v, has := s.host.State(), map[mbox.Server][]mbox.Name{}
	names = slices.DeleteFunc(slices.Clone(names), v.InDeletedTree) // no return or failover needs their records
	for b := range v.RegisteredBackends {
		if pair := v.Pair(b.Name); pair.Primary() != server && !pair.Fenced() {
			continue
		}
		wg.Go(func() {
			found, err := s.copiesOn(ctx, v, b.Name, names)
			mu.Lock()
			defer mu.Unlock()
			if len(found) > 0 {
				has[b.Name] = found
			}
			if err != nil {
				s.host.Log.Info("cannot look for copies of missing mailboxes", "backend", b.Name, "err", err)
				unknown = append(unknown, b.Name)
			}
		})
	}
	wg.Wait()
	slices.Sort(unknown)
	return has, unknown
}

// copiesOn returns those of names that a server has, also under the name that they had when it was fenced.
func (s *Service) copiesOn(ctx context.Context, v *fsm.View, server mbox.Server, names []mbox.Name) ([]mbox.Name, error) {
	c, err := s.admin.Dial(ctx, server)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	standsFor := map[mbox.Name][]mbox.Name{}
	for _, name := range names {
		standsFor[name] = append(standsFor[name], name)
	}
	if v.Fenced(server) {
		past := sinceFailover(v, server)
		maps.DeleteFunc(standsFor, func(name mbox.Name, _ []mbox.Name) bool { return past.isNamesake(name) })
		for _, name := range names {
			if earlier, known := past.earlierName(name); known && earlier != name {
				standsFor[earlier] = append(standsFor[earlier], name)
			}
		}
	}

	folders, err := c.States(ctx, slices.Collect(maps.Keys(standsFor)))
	if err != nil {
		return nil, err
	}
	var found []mbox.Name
	for _, f := range folders {
		found = append(found, standsFor[f.Name]...)
	}
	slices.SortFunc(found, mbox.OrderDB.Compare)
	return slices.Compact(found), nil
}
