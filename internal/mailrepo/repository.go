// Package mailrepo reads and writes a repository of mail backups. docs/design/backups.md describes its format, which every later
// release must read.
//
// A repository has one writer, and needs no state elsewhere. Whatever an object names has been stored before it, so an
// interruption leaves only unused objects.
package mailrepo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"

	"murder/internal/objstore"
)

// Format is the version of the repository's format.
const Format = 1

const (
	headerName = "repository.json"
	maxHeader  = 64 << 10
)

// Errors of Init and Open.
var (
	ErrExists       = errors.New("there is a repository already")
	ErrNoRepository = errors.New("there is no repository: mount its disk, or create a new one with murderctl backup mail init")
	ErrWrongKey     = errors.New("the repository was created with another key: use that key's file")
)

// Header is the only object that is not encrypted.
type Header struct {
	Format    int    `json:"format"`
	ClusterID string `json:"cluster_id"`
	Node      string `json:"node"` // the writer
	// KeyID is not the public key, with which anyone who can write to the store could forge a backup.
	KeyID string `json:"key_id"`
}

// Repository is safe for concurrent use, except as its methods say.
type Repository struct {
	Header
	TempDir string

	store objstore.Store
	key   *Key

	healthMu sync.Mutex
}

// Init creates a repository.
func Init(ctx context.Context, s objstore.Store, k *Key, clusterID, node string) error {
	switch exists, err := s.Exists(ctx, headerName); {
	case err != nil:
		return err
	case exists:
		return ErrExists
	}

	// With a new key, the first sweep could not tell which objects those backups need.
	err := s.List(ctx, runsDir, func(string) error {
		return errors.New("there are backups, but " + headerName + " is missing: restore that file, or choose an empty place")
	})
	if err != nil {
		return err
	}
	return writeHeader(ctx, s, Header{Format: Format, ClusterID: clusterID, Node: node, KeyID: k.id()})
}

// Open reads the header of a repository, and checks the key.
func Open(ctx context.Context, s objstore.Store, k *Key, tempDir string) (*Repository, error) {
	h, err := readHeader(ctx, s)
	switch {
	case err != nil:
		return nil, err
	case h.Format != Format:
		return nil, fmt.Errorf("the repository has format %d, and this release reads format %d: upgrade it", h.Format, Format)
	case h.KeyID != k.id():
		return nil, ErrWrongKey
	}
	return &Repository{Header: h, TempDir: tempDir, store: s, key: k}, nil
}

// TakeOver makes another node the writer. Nothing else may use r meanwhile.
func (r *Repository) TakeOver(ctx context.Context, clusterID, node string) error {
	h := r.Header
	h.ClusterID, h.Node = clusterID, node
	if err := writeHeader(ctx, r.store, h); err != nil {
		return err
	}

	r.Header = h
	return nil
}

// checkWriter fails after a TakeOver elsewhere.
func (r *Repository) checkWriter(ctx context.Context) error {
	h, err := readHeader(ctx, r.store)
	if err == nil && h != r.Header {
		return fmt.Errorf("node %s has taken over the repository", h.Node)
	}
	return err
}

func readHeader(ctx context.Context, s objstore.Store) (h Header, _ error) {
	file, err := s.Open(ctx, headerName)
	if errors.Is(err, fs.ErrNotExist) {
		return h, ErrNoRepository
	} else if err != nil {
		return h, err
	}
	defer file.Close()

	if err := json.NewDecoder(io.LimitReader(file, maxHeader)).Decode(&h); err != nil {
		return h, fmt.Errorf("reading %s: %w", headerName, err)
	}
	return h, nil
}

func writeHeader(ctx context.Context, s objstore.Store, h Header) error {
	w, err := s.Create(ctx, headerName)
	if err != nil {
		return err
	}
	defer w.Abort()

	if err := json.NewEncoder(w).Encode(h); err != nil {
		return err
	}
	return w.Commit()
}
