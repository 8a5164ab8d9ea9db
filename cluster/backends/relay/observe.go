package relay

import (
	"bytes"
	"context"
	"sync"
	"time"

	"murder/cluster/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	callObserve = "replication-observe"

	// MarkerUser has no mailboxes. Package marker writes its markers as this user's subscriptions.
	MarkerUser = "murder-marker"
	// maxMarkers is how many markers a generation of the markerLog holds, and maxMarker limits the name of one.
	maxMarkers = 4096
	maxMarker  = 128
	// refusalAge is for how long a refusal explains why a backend does not replicate.
	refusalAge = time.Minute
)

// markerCommand begins the command that replicates a marker. Cyrus sends it on its own, after the response to the previous
// command (sync_support.c, sync_set_sub), so it is at the start of a read.
var markerCommand = []byte("APPLY SUB %(USERID " + MarkerUser + " MBOXNAME ")

// markerLog counts how often the latest markers have passed.
type markerLog struct {
	mu           sync.Mutex
	newer, older map[string]int
}

func (l *markerLog) scan(data []byte) {
	rest, ok := bytes.CutPrefix(data, markerCommand)
	if !ok {
		return
	}
	name, _, ok := bytes.Cut(rest, []byte(")"))
	if !ok || len(name) > maxMarker {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.newer == nil || len(l.newer) == maxMarkers {
		l.older, l.newer = l.newer, map[string]int{}
	}
	l.newer[string(name)]++
}

func (l *markerLog) count(marker string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.newer[marker] + l.older[marker]
}

// Observation is what the relays have seen of a backend.
type Observation struct {
	Passed  map[string]int `json:"passed,omitempty"`  // how often each marker has passed
	Refusal string         `json:"refusal,omitempty"` // why a relay has lately been unable to serve the backend
	Standby bool           `json:"standby,omitempty"` // its sync_client has lately logged in, and was refused as a replica's is
	Partial bool           `json:"-"`                 // a relay did not respond
}

type observeRequest struct {
	Backend mbox.Server `json:"backend"`
	Markers []string    `json:"markers"`
}

func (s *Service) observe(_ context.Context, _ identity.Member, req observeRequest) (Observation, error) {
	o := Observation{Passed: map[string]int{}}
	for _, marker := range req.Markers {
		o.Passed[marker] = s.markers.count(marker)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	o.Standby = time.Since(s.standby[req.Backend]) < refusalAge
	if r := s.refusals[req.Backend]; time.Since(r.at) < refusalAge {
		o.Refusal = "the relay on " + s.host.ID + " cannot serve it: " + r.text
	}
	return o, nil
}

// Observe queries the relays, from a coordinator. It returns as soon as it has enough, so that a coordinator that hangs delays
// the caller only if its response matters.
func Observe(ctx context.Context, h *service.Host, backend mbox.Server, enough func(Observation) bool, markers ...string) Observation {
	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()
	nodes := relays(h.State())
	replies := make(chan Observation, len(nodes))
	for _, node := range nodes {
		go func() {
			var o Observation
			err := h.Call(ctx, node.ID, node.Address, callObserve, observeRequest{backend, markers}, &o)
			o.Partial = err != nil
			replies <- o
		}()
	}
	all := Observation{Passed: map[string]int{}}
	for range nodes {
		o := <-replies
		for marker, n := range o.Passed {
			all.Passed[marker] += n
		}
		all.Refusal, all.Standby, all.Partial = max(all.Refusal, o.Refusal), all.Standby || o.Standby, all.Partial || o.Partial
		if enough(all) {
			break
		}
	}
	return all
}

// relays returns the coordinators that listen for replication.
func relays(v *fsm.View) (list []fsm.Node) {
	for n := range v.Nodes {
		if n.Role == fsm.RoleCoordinator && n.Services["csync"] != "" {
			list = append(list, n)
		}
	}
	return list
}
