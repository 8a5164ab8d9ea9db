package identity

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

const rosterFile = "members.json"

// Roster is a copy of the pins. It protects a node whose map is empty or older: after a join, and after a restart.
type Roster struct {
	At      Position       `json:"at"`
	Members map[string]Pin `json:"members"`
}

// Position implements Pins.
func (r *Roster) Position() Position { return r.At }

// Lookup implements Pins.
func (r *Roster) Lookup(node string) (Pin, bool) {
	pin, ok := r.Members[node]
	return pin, ok
}

// Newer reports whether r is from a later position than other. Nil is the oldest.
func (r *Roster) Newer(other *Roster) bool {
	return r != nil && (other == nil || other.At.before(r.At))
}

// SameMembers reports whether two rosters differ at most in their positions.
func (r *Roster) SameMembers(other *Roster) bool {
	if r == nil || other == nil {
		return r == other
	}
	same := func(a, b Pin) bool { return a.Role == b.Role && slices.Equal(a.Keys, b.Keys) }
	return maps.EqualFunc(r.Members, other.Members, same)
}

// WriteRoster stores a roster in a data directory. Nil deletes the stored one.
func WriteRoster(dir string, r *Roster) error {
	path := filepath.Join(dir, rosterFile)
	if r == nil {
		return os.RemoveAll(path)
	}
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return WriteFile(path, data, 0o644)
}

// readRoster returns nil if none is stored.
func readRoster(dir string) (*Roster, error) {
	path := filepath.Join(dir, rosterFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the members' keys: %w", err)
	}

	var r Roster
	if err := json.Unmarshal(data, &r); err != nil || len(r.Members) == 0 {
		return nil, fmt.Errorf("%s is corrupt: replace it with the same file from another node of this cluster", path)
	}
	return &r, nil
}

// Roster returns the stored roster, or nil.
func (k *Keys) Roster() *Roster { return k.roster.Load() }

// SetRoster replaces the stored roster.
func (k *Keys) SetRoster(r *Roster) error {
	if err := WriteRoster(k.dir, r); err != nil {
		return err
	}
	k.roster.Store(r)
	return nil
}

// Pins returns the newest pins that this node has, or nil before cluster version 7.
func (k *Keys) Pins() (pins Pins) {
	if k.Registered != nil {
		pins = k.Registered()
	}
	if stored := k.Roster(); stored != nil && (pins == nil || pins.Position().before(stored.At)) {
		return stored
	}
	return pins
}
