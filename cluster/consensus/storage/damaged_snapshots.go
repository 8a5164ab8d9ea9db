package storage

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
)

// A snapshot that cannot be read is passed over from then on. The library would send the newest to whoever needs one,
// again and again.

func (g *snapshotGate) passOver(id string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.damaged[id] = true
}

// List implements raft.SnapshotStore.
func (g *snapshotGate) List() ([]*raft.SnapshotMeta, error) {
	list, err := g.SnapshotStore.List()
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(list, func(s *raft.SnapshotMeta) bool { return g.damaged[s.ID] }), err
}

// DamagedSnapshots are the directories of those that could not be read, until newer ones have taken their place; newest
// reports whether one of them is still the newest: then another is due.
func (s *Stores) DamagedSnapshots() (paths []string, newest bool) {
	s.gate.mu.Lock()
	defer s.gate.mu.Unlock()
	if len(s.gate.damaged) == 0 {
		return nil, false
	}
	for id := range s.gate.damaged {
		path := filepath.Join(s.gate.dir, id)
		if _, err := os.Stat(path); err == nil {
			paths = append(paths, path)
		} else {
			delete(s.gate.damaged, id)
		}
	}
	slices.Sort(paths)
	all, err := s.gate.SnapshotStore.List()
	return paths, err == nil && len(all) > 0 && s.gate.damaged[all[0].ID]
}
