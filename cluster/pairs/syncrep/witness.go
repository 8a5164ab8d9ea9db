package syncrep

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/atomicfile"
	"murder/internal/mbox"
)

var callWitness = service.Method[fsm.ChangeProtection, fsm.Protection]{Name: "sync-witness", Access: service.Frontends}

const (
	witnessFile = "witness.json"
)

// witness is the second place of the records, at a replica's agent. It serves while there is no quorum.
type witness struct {
	mu      sync.Mutex
	records map[mbox.Server]fsm.Protection // nil until the file has been read
}

// chooseWitness returns the agent of a backend's replica, or "". One that serves both servers could die with the backend.
func chooseWitness(v *fsm.View, record fsm.Protection) string {
	qualifies := func(n fsm.Node) bool {
		return n.Limited() && v.WritesFor(n.ID, record.Replica) && !v.WritesFor(n.ID, record.Backend)
	}
	if current, _ := v.Node(record.Witness); qualifies(current) {
		return current.ID
	}

	for n := range v.Nodes {
		if qualifies(n) {
			return n.ID
		}
	}
	return ""
}

// serveWitness takes a step, and responds once that is on disk.
func (s *Service) serveWitness(_ context.Context, peer identity.Member, c fsm.ChangeProtection) (fsm.Protection, error) {
	if c.Step != fsm.ProtectionRead && c.Step != fsm.ProtectionDoubt {
		if err := service.RequireCoordinator(peer, callWitness.Name); err != nil {
			return fsm.Protection{}, err
		}
	}

	w, path := &s.witness, filepath.Join(s.cfg.DataDir, witnessFile)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.records == nil {
		w.records = map[mbox.Server]fsm.Protection{}
		if err := loadJSON(path, &w.records); err != nil {
			s.host.Log.Warn("the record of the replica is unreadable, so its pair counts as not protected", "err", err)
			clear(w.records)
		}
	}

	old, known := w.records[c.Backend]
	if !known {
		inRaft, _ := s.host.State().Protection(c.Backend)
		if inRaft.Witness != s.host.ID {
			return old, outcome.Refuse("node %s is not the witness of %.80q", s.host.ID, c.Backend)
		}
		old = fsm.Protection{Backend: c.Backend, Seal: inRaft.Seal} // a lost file must not lift a seal
	}

	next := old.After(c, 0)
	if next == old {
		return old, nil
	}
	records := maps.Clone(w.records)
	records[c.Backend] = next
	if err := saveJSON(path, records); err != nil {
		return old, err
	}
	w.records = records
	return next, nil
}

// loadJSON leaves the value as it is if there is no file.
func loadJSON[T any](path string, value *T) error {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(data, value)
}

func saveJSON[T any](path string, value T) error {
	_, err := atomicfile.Write(path, 0o600, func(w io.Writer) error { return json.NewEncoder(w).Encode(value) })
	return err
}
