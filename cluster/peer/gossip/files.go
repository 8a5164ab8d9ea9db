package gossip

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"murder/cluster/peer/identity"
)

// KeyFile, in the node's data directory, has the cluster's gossip keys: one, and two while it is replaced. They are never
// typed by hand.
const KeyFile = "gossip-key"

// These files have the members' gossip addresses, for a start without a leader. After a member has moved, either may be the
// first to have its new address.
const (
	peersFile = "gossip-peers" // from the registry
	heardFile = "gossip-heard" // from the members themselves
)

const keyLen = 32 // AES-256

// NewKey draws a key.
func NewKey() []byte {
	key := make([]byte, keyLen)
	rand.Read(key) // never fails
	return key
}

// ReadKeys returns the keys, the one in use first; none and no error if there is none yet.
func ReadKeys(dir string) (keys [][]byte, err error) {
	path := filepath.Join(dir, KeyFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the gossip key: %w", err)
	}
	for key := range slices.Chunk(data, keyLen) {
		keys = append(keys, key)
	}
	if len(data) == 0 || len(data)%keyLen != 0 || bytes.Equal(keys[0], make([]byte, keyLen)) {
		return nil, fmt.Errorf("gossip key in %s is corrupt: remove the file and restart the node", path)
	}
	return keys, nil
}

// WriteKeys keeps keys, the one in use first.
func WriteKeys(dir string, keys ...[]byte) error {
	return identity.WriteFile(filepath.Join(dir, KeyFile), slices.Concat(keys...), 0o600)
}

// UseKeys encrypts with the first of these keys from now on, and understands all of them and no others.
func (g *Gossip) UseKeys(keys ...[]byte) error {
	for _, key := range keys {
		if err := g.ring.AddKey(key); err != nil {
			return err
		}
	}
	if err := g.ring.UseKey(keys[0]); err != nil {
		return err
	}
	for _, old := range g.ring.GetKeys() {
		if !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			if err := g.ring.RemoveKey(old); err != nil {
				return err
			}
		}
	}
	return nil
}
