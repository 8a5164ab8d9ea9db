package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"sync"
	"time"
)

// maxRepeats bounds the wrong passwords that are known again.
const maxRepeats = 100_000

// patience is what lies between two attempts of a mail program, at least. Who repeats a password sooner hammers.
const patience = 20 * time.Second

// repeats knows a wrong password again, as HMAC.
type repeats struct {
	key []byte

	mu   sync.Mutex
	seen map[mac]time.Time // the last time
}

// again reports whether a wrong password has come from the same address with the same name before, a while ago.
func (r *repeats) again(addr netip.Addr, user, password string) bool {
	h := hmac.New(sha256.New, r.key)
	fmt.Fprintf(h, "%s %d %s %s", addr, len(user), user, password)
	sum := mac(h.Sum(nil))
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	last, known := r.seen[sum]
	if !known && len(r.seen) >= maxRepeats {
		for old := range r.seen { // any: it will count once more
			delete(r.seen, old)
			break
		}
	}
	r.seen[sum] = now
	return known && now.Sub(last) >= patience
}

// repeated is the refusal of a password that was refused before.
type repeated struct{ error }

func (e *repeated) Unwrap() error { return e.error }
