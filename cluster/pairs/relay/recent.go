package relay

// recent is a map that keeps the latest entries, in two generations. The zero value is empty.
type recent[K comparable, V any] struct{ newer, older map[K]V }

// put drops the older generation when the newer one has reached the limit.
func (r *recent[K, V]) put(key K, value V, limit int) {
	if r.newer == nil || len(r.newer) >= limit {
		r.older, r.newer = r.newer, map[K]V{}
	}
	r.newer[key] = value
}

func (r *recent[K, V]) get(key K) (V, bool) {
	value, ok := r.newer[key]
	if !ok {
		value, ok = r.older[key]
	}
	return value, ok
}
