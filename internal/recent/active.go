package recent

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxActive = 10_000
	// activeFor is how long names are collected after a call of Active.
	activeFor = time.Minute
)

// active has the names of users with a successful login or delivery. It costs nothing unless somebody asks for them.
type active struct {
	until atomic.Int64 // Unix seconds
	mu    sync.Mutex
	last  map[string]time.Time
}

func (a *active) add(user string, at time.Time) {
	if at.Unix() > a.until.Load() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.last == nil {
		a.last = make(map[string]time.Time)
	}
	if len(a.last) < maxActive {
		a.last[user] = at
	}
}

// Active returns the users who have logged in or received mail since a time, and forgets the others. Only a caller that
// polls gets any: the first call starts the collection.
func (l *Log) Active(since time.Time) (users []string) {
	a := &l.active
	a.until.Store(time.Now().Add(activeFor).Unix())
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.last, func(_ string, at time.Time) bool { return at.Before(since) })
	for user := range a.last {
		users = append(users, user)
	}
	return users
}
