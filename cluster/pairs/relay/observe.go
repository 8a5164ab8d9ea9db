package relay

import (
	"context"
	"slices"
	"sync"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/mbox"
)

var callObserve = service.Method[observeRequest, Observation]{Name: "replication-observe", Access: service.Coordinators}

const (
	// MarkerUser has no mailboxes. Package replication writes its markers as this user's subscriptions.
	MarkerUser = csync.MarkerUser
	// MarkerRemoval and a marker's name stand for its removal.
	MarkerRemoval = "-"
	// maxMarkers is how many markers a generation of the markerLog holds, and maxMarker limits the name of one.
	maxMarkers = 4096
	maxMarker  = 128
	// refusalAge is for how long a refusal explains why a backend does not replicate.
	refusalAge = time.Minute
)

// markerLog counts how often the latest markers have passed.
type markerLog struct {
	mu           sync.Mutex
	newer, older map[string]int
}

// add counts a command if it replicates a marker (sync_support.c, sync_set_sub).
func (l *markerLog) add(r csync.Request) {
	if r.Kind != "APPLY SUB" && r.Kind != "APPLY UNSUB" || r.User != MarkerUser || len(r.Mailbox) > maxMarker {
		return
	}
	marker := r.Mailbox
	if r.Kind == "APPLY UNSUB" {
		marker = MarkerRemoval + marker
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.newer == nil || len(l.newer) == maxMarkers {
		l.older, l.newer = l.newer, map[string]int{}
	}
	l.newer[marker]++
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
	Standby bool           `json:"standby,omitempty"` // its sync_client is held, as a replica's is
	Partial bool           `json:"-"`                 // a relay did not respond

	Unreachable []string `json:"-"` // those relays
	served      bool     // the relay of its last login has connected it to the replica

	Sessions int           `json:"sessions,omitempty"`  // its open connections to the replica
	Busy     bool          `json:"busy,omitempty"`      // changes other than markers make progress
	Stuck    bool          `json:"stuck,omitempty"`     // Refusal is about a failed change, which has a finding of its own
	BadLogin bool          `json:"bad_login,omitempty"` // Refusal is about a failed login
	Relay    string        `json:"relay,omitempty"`     // the coordinator of its last login
	Agent    string        `json:"agent,omitempty"`     // through which that login came
	LoginAge time.Duration `json:"login_age,omitempty"` // of that login
	Refused  []mbox.Name   `json:"refused,omitempty"`   // mailboxes that the replica has lately refused
	Reply    string        `json:"reply,omitempty"`     // the replica's, if Stuck
}

// merge adds the observation of another relay.
func (o *Observation) merge(other Observation) {
	for marker, n := range other.Passed {
		o.Passed[marker] += n
	}
	o.Standby, o.Partial, o.Busy = o.Standby || other.Standby, o.Partial || other.Partial, o.Busy || other.Busy
	o.Sessions += other.Sessions
	o.Refused = append(o.Refused, other.Refused...)
	o.Unreachable = append(o.Unreachable, other.Unreachable...)
	slices.Sort(o.Unreachable)

	later := other.Relay != "" && (o.Relay == "" || other.LoginAge < o.LoginAge)
	if later {
		o.Relay, o.Agent, o.LoginAge = other.Relay, other.Agent, other.LoginAge
		o.served = other.Sessions > 0 && other.Refusal == ""
	}
	if other.Refusal != "" && (later || o.Refusal == "") {
		o.Refusal, o.Stuck, o.BadLogin, o.Reply = other.Refusal, other.Stuck, other.BadLogin, other.Reply
	}
	if o.Busy || o.served { // another relay serves it
		o.Refusal, o.Stuck, o.BadLogin, o.Reply = "", false, false, ""
	}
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

	now := time.Now()
	for _, c := range s.open() {
		if c.backend != req.Backend {
			continue
		}
		o.Standby, o.Busy = o.Standby || c.standby(), o.Busy || c.dialogue.busy(now)
		if c.relaying.Load() {
			o.Sessions++
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.historyOf(req.Backend)
	if !b.login.IsZero() {
		o.Relay, o.Agent, o.LoginAge = s.host.ID, b.agent, now.Sub(b.login)
	}
	if now.Sub(b.lastRefused) < refusalAge {
		o.Refused = slices.Clone(b.refused)
	}
	if now.Sub(b.refusal.at) < refusalAge {
		o.Refusal, o.BadLogin = "the relay on "+s.host.ID+" cannot serve it: "+b.refusal.text, b.refusal.badLogin
	} else if current := b.currentFailures(now); len(current) > 0 {
		b := current[0]
		replica, _ := Target(s.host.State(), req.Backend)
		o.Refusal, o.Stuck, o.Busy = b.stuck.cause(req.Backend, replica), true, false
		if f := b.stuck.failure; f != nil {
			o.Reply = f.Kind + ": " + f.reply
		}
	}
	return o, nil
}

// Observe queries the relays, from a coordinator. It returns as soon as it has enough, so that a coordinator that hangs delays
// the caller only if its response matters.
func Observe(ctx context.Context, h *service.Host, backend mbox.Server, enough func(Observation) bool, markers ...string) Observation {
	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()

	all := Observation{Passed: map[string]int{}}
	for r := range callObserve.Each(ctx, h, relays(h.State()), observeRequest{backend, markers}) {
		if r.Err != nil {
			r.Out = Observation{Partial: true, Unreachable: []string{r.Node.ID}}
		}
		all.merge(r.Out)
		if enough(all) {
			break
		}
	}
	return all
}

// relays returns the coordinators that listen for replication.
func relays(v *fsm.View) []fsm.Node {
	return service.Nodes(v, func(n fsm.Node) bool { return n.Role == fsm.RoleCoordinator && n.Services["csync"] != "" })
}
