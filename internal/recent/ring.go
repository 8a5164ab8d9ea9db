package recent

import (
	"hash/maphash"
	"sync"
)

var seed = maphash.MakeSeed()

func keyOf(user string) uint64 { return maphash.String(seed, user) }

// ring keeps its keys apart from the values, so that a scan holds the lock only for microseconds. Values are numbered
// from 0 in the order in which they were added. Callbacks run under the lock.
type ring[T any] struct {
	mu     sync.Mutex
	keys   []uint64
	values []T
	added  int64
}

func (r *ring[T]) index(n int64) int64 { return n % int64(len(r.keys)) }

func (r *ring[T]) oldest() int64 { return r.added - int64(len(r.keys)) }

// put has fill overwrite the oldest value, or a new one until the ring has its size.
func (r *ring[T]) put(key uint64, size int, fill func(*T)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.keys) < size {
		var zero T
		r.keys, r.values = append(r.keys, 0), append(r.values, zero)
	}

	i := r.index(r.added)
	r.keys[i] = key
	fill(&r.values[i])
	r.added++
}

func (r *ring[T]) add(user string, v T, size int) {
	r.put(keyOf(user), size, func(slot *T) { *slot = v })
}

// newestFirst yields the indexes of all values. The caller holds the lock.
func (r *ring[T]) newestFirst(yield func(int) bool) {
	if r.added == 0 {
		return
	}

	i := int(r.index(r.added))
	for range r.keys {
		if i == 0 {
			i = len(r.keys)
		}
		i--
		if !yield(i) {
			return
		}
	}
}

// of returns the last values that were added for a user, at most Limit.
func (r *ring[T]) of(user string) (list []T) {
	key := keyOf(user)

	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.newestFirst {
		if r.keys[i] == key && len(list) < Limit {
			list = append(list, r.values[i])
		}
	}
	return list
}

// take removes the newest value that matches.
func (r *ring[T]) take(match func(*T) bool) (key uint64, v T, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.newestFirst {
		if match(&r.values[i]) {
			key, r.keys[i] = r.keys[i], key
			v, r.values[i] = r.values[i], v
			return key, v, true
		}
	}
	return key, v, false
}

func (r *ring[T]) count() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.added
}

func (r *ring[T]) first() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.oldest()
}

// read calls f for value number n, unless that has been overwritten.
func (r *ring[T]) read(n int64, f func(*T)) (kept bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n < r.oldest() {
		return false
	}
	f(&r.values[r.index(n)])
	return true
}
