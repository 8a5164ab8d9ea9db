package backends

import (
	"context"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/internal/backend"
	"murder/internal/mbox"
)

const (
	watchEvery = 2 * time.Second
	// An operator who is looking gets a state that is at most pingEvery old. The request waits pingWait for the result;
	// a backend that takes longer shows in a later one.
	pingEvery   = 5 * time.Second
	pingWait    = 300 * time.Millisecond
	pingTimeout = 5 * time.Second
)

// healthQuery is the request of callHealth. Older nodes ignore its fields.
type healthQuery struct {
	Ping bool `json:"ping,omitempty"`
}

// watcher knows since when each service of each backend has been in its state.
type watcher struct {
	mu     sync.Mutex
	states map[[2]string]admin.BackendStatus // by server and service
	pinged map[mbox.Server]time.Time         // zero while a ping runs
}

// watch observes the backends while nobody queries their health, so that no outage is absent from the events.
func (r *Registry) watch(ctx context.Context) {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			r.health()
		case <-ctx.Done():
			return
		}
	}
}

func working(state string) bool { return state == "" || state == "up" || state == "absent" }

// observe fills in Since, and records the changes since the previous call. The caller holds r.watcher.mu.
func (r *Registry) observe(list []admin.BackendStatus) {
	states := make(map[[2]string]admin.BackendStatus, len(list))
	for i := range list {
		s := &list[i]
		key := [2]string{s.Server, s.Service}
		was := r.watcher.states[key]
		s.Since = was.Since
		if s.State != was.State {
			s.Since = time.Now()
			e := admin.SiteEvent{Kind: admin.EventBackend, Subject: s.Server}
			switch {
			case !working(s.State):
				e.Text, e.Bad = "failed ("+s.Service+" "+s.State+"): "+s.LastError, true
				r.host.Record(e)
			case !working(was.State) && s.State == "up":
				e.Text = "works again (" + s.Service + ")"
				r.host.Record(e)
			}
		}
		states[key] = *s
	}
	r.watcher.states = states
}

// ping connects to the backends that it has not tried lately. An idle frontend would otherwise notice an outage only
// at its next capability probe, up to a minute later.
func (r *Registry) ping(ctx context.Context) {
	set := r.openSet()
	if set == nil {
		return
	}
	var due []mbox.Server
	pinged := make(map[mbox.Server]time.Time)
	r.watcher.mu.Lock()
	for _, name := range r.Names(InUse) {
		at, known := r.watcher.pinged[name]
		if !known || !at.IsZero() && time.Since(at) >= pingEvery {
			due, at = append(due, name), time.Time{}
		}
		pinged[name] = at
	}
	r.watcher.pinged = pinged
	r.watcher.mu.Unlock()

	done := make(chan struct{}, len(due))
	for _, name := range due {
		r.host.Go(func(ctx context.Context) {
			pingServer(ctx, set, name)
			r.watcher.mu.Lock()
			r.watcher.pinged[name] = time.Now()
			r.watcher.mu.Unlock()
			done <- struct{}{}
		})
	}
	ctx, cancel := context.WithTimeout(ctx, pingWait)
	defer cancel()
	for range due {
		select {
		case <-done:
		case <-ctx.Done():
			return
		}
	}
}

// pingServer tries IMAP and the services that are down. If IMAP fails, it also finds out whether mail is affected.
func pingServer(ctx context.Context, set *backend.Set, name mbox.Server) {
	up := greets(ctx, set, name, backend.IMAP)
	for _, s := range set.State(name) {
		if s.Service != backend.IMAP && s.Service != backend.HTTP && (s.Down() || !up && s.Service == backend.LMTP) { // HTTP has no greeting
			greets(ctx, set, name, s.Service)
		}
	}
}

// greets waits for the greeting of a service. The Set records the result.
func greets(ctx context.Context, set *backend.Set, name mbox.Server, svc backend.Service) bool {
	conn, err := set.Dial(ctx, name, svc)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	conn.SetDeadline(time.Now().Add(pingTimeout))
	_, err = conn.Read(make([]byte, 1024))
	return err == nil
}
