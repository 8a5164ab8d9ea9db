package mailrepo

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing/iotest"

	"murder/internal/objstore"
)

var errDown = errors.New("the store is down")

// memoryStore is a store that can fail.
type memoryStore struct {
	mu      sync.Mutex
	objects map[string][]byte
	// changesLeft is how many commits and deletions succeed, unless it is negative.
	changesLeft int
	// cutReads ends each download early.
	cutReads bool
}

func newMemoryStore() *memoryStore {
	return &memoryStore{objects: map[string][]byte{}, changesLeft: -1}
}

func (s *memoryStore) change(apply func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changesLeft == 0 {
		return errDown
	}

	s.changesLeft--
	apply()
	return nil
}

type memoryWriter struct {
	bytes.Buffer
	store *memoryStore
	name  string
}

func (w *memoryWriter) Commit() error {
	return w.store.change(func() { w.store.objects[w.name] = w.Bytes() })
}

func (w *memoryWriter) Abort() {}

func (s *memoryStore) Create(_ context.Context, name string) (objstore.Writer, error) {
	return &memoryWriter{store: s, name: name}, nil
}

func (s *memoryStore) Open(_ context.Context, name string) (io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	data, found := s.objects[name]
	switch {
	case !found:
		return nil, fs.ErrNotExist
	case s.cutReads:
		return io.NopCloser(io.MultiReader(bytes.NewReader(data[:len(data)-10]), iotest.ErrReader(errDown))), nil
	}
	return io.NopCloser(bytes.NewReader(data)), nil
}

func (s *memoryStore) Exists(_ context.Context, name string) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.objects[name] != nil, nil
}

func (s *memoryStore) List(_ context.Context, prefix string, each func(string) error) error {
	s.mu.Lock()
	names := slices.Sorted(maps.Keys(s.objects))
	s.mu.Unlock()

	for _, name := range names {
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		if err := each(name); err != nil {
			return err
		}
	}
	return nil
}

func (s *memoryStore) Delete(_ context.Context, name string) error {
	return s.change(func() { delete(s.objects, name) })
}
