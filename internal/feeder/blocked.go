package feeder

import (
	"time"

	"murder/internal/csync"
	"murder/internal/mbox"
)

// A sync_client that sends nothing during a batch probably waits for a lock, which a client's session may hold. A backlog, a refused
// change and a slow replica do not look like that, so they close no session.

// blockedAfter leaves time to close that session before a barrier is late.
const blockedAfter = 3 * time.Second

// watch includes a lane in the reports until its batch is done.
func (f *feeder) watch(l *lane, owners []mbox.UserID) (done func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.busy[l] = owners

	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.busy, l)
	}
}

// reportBlocked needs f.mu.
func (f *feeder) reportBlocked(now time.Time) {
	if now.Sub(f.reportedBlocked) < csync.Heartbeat {
		return
	}

	var blocked []mbox.UserID
	for l, owners := range f.busy {
		if since := l.silentSince.Load(); since != nil && now.Sub(*since) >= blockedAfter {
			blocked = append(blocked, owners...)
		}
	}
	if len(blocked) > 0 {
		f.reportedBlocked = now
		f.report(csync.Report{Blocked: blocked})
	}
}
