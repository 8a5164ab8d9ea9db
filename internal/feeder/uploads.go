package feeder

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// Before an upload, sync_client asks whether the replica has the file in one of the batch's mailboxes (sync_support.c,
// sync_reserve_partition), and the relay adds the mailbox of another recipient (relay/links.go). For a new message in one
// mailbox the feeder responds itself. At worst a file is then uploaded that could have been linked.

const (
	maxFiles = 1 << 16
	// linkWait is how long a lane waits for another one's upload of the same file.
	linkWait = time.Second
)

var reserveOne = regexp.MustCompile(`^APPLY RESERVE %\(PARTITION \S+ MBOXNAME \((?:[^ "]+|"[^"\\]*")\) GUID \([0-9a-f]{40}\)\)$`)

// reserved returns the GUIDs in the beginning of a RESERVE.
func reserved(head string) []string {
	_, list, _ := strings.Cut(head, ") GUID (")
	return strings.Fields(strings.TrimRight(list, ")"))
}

// uploads are the latest files that lanes have sent.
type uploads struct {
	mu      sync.Mutex
	batches map[string]<-chan struct{} // by GUID; closed when the first batch with that file has ended
}

// claim reports whether all files are new. It first waits for other batches that have one of them.
func (u *uploads) claim(ctx context.Context, guids []string, batch <-chan struct{}) (allNew bool) {
	others := u.add(guids, batch)
	if len(others) == 0 {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, linkWait)
	defer cancel()
	for _, other := range slices.DeleteFunc(others, func(other <-chan struct{}) bool { return other == batch }) {
		select {
		case <-other:
		case <-ctx.Done():
		}
	}
	return false
}

// add returns the batches that had one of the files before.
func (u *uploads) add(guids []string, batch <-chan struct{}) (others []<-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.batches == nil || len(u.batches) > maxFiles {
		u.batches = map[string]<-chan struct{}{}
	}

	for _, guid := range guids {
		if other, known := u.batches[guid]; known {
			others = append(others, other)
		} else {
			u.batches[strings.Clone(guid)] = batch
		}
	}
	return others
}
