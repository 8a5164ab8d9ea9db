package service

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
)

// maxEvents is how many events a node keeps. They are in memory only; the log has the full record.
const maxEvents = 1000

type eventLog struct {
	mu   sync.Mutex
	list []admin.SiteEvent
}

// Record adds an event for murderctl events and the console. It fills in the node, and the time if that is zero.
func (h *Host) Record(e admin.SiteEvent) {
	if e.At.IsZero() {
		e.At = time.Now()
	}
	e.Nodes = []string{h.ID}
	h.events.mu.Lock()
	defer h.events.mu.Unlock()
	h.events.list = append(h.events.list[max(0, len(h.events.list)-maxEvents+1):], e)
}

// Audit adds something that the cluster has done to the replicated audit log, and to this node's log. It does not block.
// By is empty unless an administrator started the work. Bad or Error marks a failure.
func (h *Host) Audit(e admin.SiteEvent) {
	e.Kind = cmp.Or(e.Kind, admin.EventAdmin)
	if h.Auditor == nil {
		h.Record(e)
		return
	}
	h.Auditor(e)
}

// Recorded returns this node's latest events, oldest first.
func (h *Host) Recorded() []admin.SiteEvent {
	h.events.mu.Lock()
	defer h.events.mu.Unlock()
	return slices.Clone(h.events.list)
}
