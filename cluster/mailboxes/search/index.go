package search

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// An index is rebuilt when it is rebuildRatio times as old as it took to build, or maxAge old. So a small map's is
	// always current, and a large map's costs about 1 % of a core while someone searches.
	rebuildRatio = 100
	maxAge       = 5 * time.Minute
	dropAfter    = 10 * time.Minute // without a search
	buildWait    = time.Second
	quickBuild   = 100 * time.Millisecond
)

// list holds names and their keys in two long strings, which are quick to scan and cost the garbage collector nothing.
type list struct {
	keys, names       strings.Builder
	keyEnds, nameEnds []int
}

func (l *list) add(key string, name mbox.Name) {
	l.keys.WriteString(key)
	l.keys.WriteByte(0)
	l.names.WriteString(string(name))
	l.keyEnds, l.nameEnds = append(l.keyEnds, l.keys.Len()), append(l.nameEnds, l.names.Len())
}

// find yields the names whose keys contain part. It returns false if yield did.
func (l *list) find(part string, yield func(mbox.Name) bool) bool {
	keys, names := l.keys.String(), l.names.String()
	for from := 0; from < len(keys) && !strings.Contains(part, "\x00"); {
		at := strings.Index(keys[from:], part)
		if at < 0 {
			break
		}
		i, _ := slices.BinarySearch(l.keyEnds, from+at+1)
		start := 0
		if i > 0 {
			start = l.nameEnds[i-1]
		}
		if !yield(mbox.Name(names[start:l.nameEnds[i]])) {
			return false
		}
		from = l.keyEnds[i]
	}
	return true
}

// index lists the users and shared folders of the map at one log index.
type index struct {
	users, shared list
	logIndex      uint64
	built         time.Time
	took          time.Duration
}

func build(v *fsm.View, ns mbox.Namespace) *index {
	x, began := &index{logIndex: v.Index()}, time.Now()
	for from, more := mbox.Name(""), true; more; {
		more = false
		v.Ascend(from, func(e mbox.Entry) bool {
			if user, personal := e.Name.User(); personal {
				if e.Name.IsInbox() {
					x.users.add(key(ns, e.Name), e.Name)
				}
				// Skip the user's folders: the inbox and a blank sort right after them.
				_, local := e.Name.Split()
				from, more = e.Name[:len(e.Name)-len(local)]+mbox.Name("user."+user+" "), true
				return false
			}
			if isShared(ns, e.Name) {
				x.shared.add(key(ns, e.Name), e.Name)
			}
			return true
		})
	}
	x.built, x.took = time.Now(), time.Since(began)
	return x
}

// indexer builds the index in the background, and drops it when nobody searches.
type indexer struct {
	mu       sync.Mutex
	current  *index
	building chan struct{} // closed when the build has finished; nil without one
	drop     *time.Timer
}

// get returns the latest index, or nil if the first is not ready yet.
func (in *indexer) get(ctx context.Context, v *fsm.View, ns mbox.Namespace) *index {
	x, building := in.refresh(v, ns)
	if building == nil || x != nil && x.took > quickBuild {
		return x
	}
	ctx, cancel := context.WithTimeout(ctx, buildWait)
	defer cancel()
	select {
	case <-building:
	case <-ctx.Done():
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.current
}

// refresh starts a build if one is due.
func (in *indexer) refresh(v *fsm.View, ns mbox.Namespace) (current *index, building <-chan struct{}) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.drop == nil {
		in.drop = time.AfterFunc(dropAfter, func() {
			in.mu.Lock()
			defer in.mu.Unlock()
			in.current = nil
		})
	}
	in.drop.Reset(dropAfter)
	x := in.current
	if in.building == nil && (x == nil || x.logIndex != v.Index() && time.Since(x.built) > min(rebuildRatio*x.took, maxAge)) {
		in.building = make(chan struct{})
		go func() {
			x := build(v, ns)
			in.mu.Lock()
			defer in.mu.Unlock()
			close(in.building)
			in.current, in.building = x, nil
		}()
	}
	return x, in.building
}
