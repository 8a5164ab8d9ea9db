package failover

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
			found, err := s.copiesOn(ctx, v, b, names)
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
func (s *Service) copiesOn(ctx context.Context, v *fsm.View, b fsm.Backend, names []mbox.Name) ([]mbox.Name, error) {
	c, err := s.admin.Dial(ctx, b.Name)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	standsFor := map[mbox.Name][]mbox.Name{}
	for _, name := range names {
		standsFor[name] = append(standsFor[name], name)
	}
	if v.Fenced(b.Name) {
		past := sinceFailover(v, b)
		maps.DeleteFunc(standsFor, func(name mbox.Name, _ []mbox.Name) bool { return past.isNamesake(name) })
		for _, name := range names {
			if earlier, known := past.earlierName(name); known && earlier != name {
				standsFor[earlier] = append(standsFor[earlier], name)
			}
		}
	}
	var found []mbox.Name
	for batch := range slices.Chunk(slices.Collect(maps.Keys(standsFor)), sampleSize) {
		folders, err := c.States(ctx, batch)
		if err != nil {
			return nil, err
		}
		for _, f := range folders {
			found = append(found, standsFor[f.Name]...)
		}
	}
	slices.SortFunc(found, mbox.OrderDB.Compare)
	return slices.Compact(found), nil
}
