package mtawait

import (
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"murder/cluster/peer/identity"
	"murder/internal/atomicfile"
)

const (
	lookupsFile = "transport-map.json"
	// saveEvery is how old the recorded lookup may get while there are newer ones. It is small compared with inUseFor.
	saveEvery = time.Hour
)

// history is what a frontend knows about the use of its transport map.
type history struct {
	// Since is when it began to keep the file. It is zero if the node has always done so.
	Since      time.Time `json:"since,omitzero"`
	LastLookup time.Time `json:"last_lookup,omitzero"`
}

// lookups keeps the history across restarts.
type lookups struct {
	path string
	log  *slog.Logger

	mu      sync.Mutex
	history history
}

func openLookups(dataDir string, log *slog.Logger) *lookups {
	l := &lookups{path: filepath.Join(dataDir, lookupsFile), log: log}
	data, err := os.ReadFile(l.path)
	if err == nil && json.Unmarshal(data, &l.history) == nil {
		return l
	}

	// A member without the file has lost it, or has run an earlier release.
	if member, err := identity.Read(dataDir); member != nil || err != nil {
		l.history.Since = time.Now()
	}
	l.save(l.history)
	return l
}

func (l *lookups) read() history {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.history
}

// note delays only the one lookup in each saveEvery that it writes to disk.
func (l *lookups) note(now time.Time) {
	l.mu.Lock()
	due := now.Sub(l.history.LastLookup) >= saveEvery
	if due {
		l.history.LastLookup = now
	}
	h := l.history
	l.mu.Unlock()

	if due {
		l.save(h)
	}
}

// save removes a file that it cannot update, so that the next start does not trust it.
func (l *lookups) save(h history) {
	err := os.MkdirAll(filepath.Dir(l.path), 0o700) // a node that has not joined may lack it
	if err == nil {
		_, err = atomicfile.Write(l.path, 0o600, func(w io.Writer) error { return json.NewEncoder(w).Encode(h) })
	}
	if err != nil {
		l.log.Warn("recording the use of the transport map failed; check the data directory", "err", errors.Join(err, os.Remove(l.path)))
	}
}
