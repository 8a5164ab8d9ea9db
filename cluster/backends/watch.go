package backends

import (
	"context"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

const (
	watchEvery = 2 * time.Second
	// An operator who is looking gets a state that is at most pingEvery old. The request waits pingWait for the result;
	// a backend that takes longer shows in a later one.
	pingEvery   = 5 * time.Second
	pingWait    = 300 * time.Millisecond
	pingTimeout = 5 * time.Second
	diskEvery   = time.Minute // reading the disk space takes a login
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
	disks  map[mbox.Server]diskReading
}

type diskReading struct {
	admin.Disk
	tried time.Time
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
		if s.Service == backend.IMAP.String() {
			s.Disk = r.watcher.disks[mbox.Server(s.Server)].Disk
		}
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
	pinged, disks := make(map[mbox.Server]time.Time), make(map[mbox.Server]diskReading)
	r.watcher.mu.Lock()
	for _, name := range r.Names(InUse) {
		at, known := r.watcher.pinged[name]
		if !known || !at.IsZero() && time.Since(at) >= pingEvery {
			due, at = append(due, name), time.Time{}
		}
		pinged[name], disks[name] = at, r.watcher.disks[name]
	}
	r.watcher.pinged, r.watcher.disks = pinged, disks
	r.watcher.mu.Unlock()

	done := make(chan struct{}, len(due))
	for _, name := range due {
		r.host.Go(func(ctx context.Context) {
			if pingServer(ctx, set, name) {
				r.readDisk(ctx, set, name)
			}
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

// readDisk updates a backend's disk space if that is due. After a failure the previous reading stays, with its time.
func (r *Registry) readDisk(ctx context.Context, set *backend.Set, name mbox.Server) {
	r.watcher.mu.Lock()
	reading := r.watcher.disks[name]
	r.watcher.mu.Unlock()
	if time.Since(reading.tried) < diskEvery {
		return
	}
	reading.tried = time.Now()
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	if conn, err := (imapclient.Dialer{Backends: set}).Connect(ctx, name, "", ""); err == nil {
		defer conn.Logout()
		if kib, err := cyrusadmin.New(conn, mbox.Namespace{}).FreeSpace(ctx); err == nil && kib.Total > 0 {
			reading.Disk = admin.Disk{FreeBytes: uint64(max(kib.Free, 0) * 1024), TotalBytes: uint64(kib.Total * 1024), At: time.Now()}
		}
	}
	r.watcher.mu.Lock()
	defer r.watcher.mu.Unlock()
	r.watcher.disks[name] = reading
}

// pingServer tries IMAP and the services that are down. If IMAP fails, it also finds out whether mail is affected.
func pingServer(ctx context.Context, set *backend.Set, name mbox.Server) (up bool) {
	up = greets(ctx, set, name, backend.IMAP)
	for _, s := range set.State(name) {
		if s.Service != backend.IMAP && s.Service != backend.HTTP && (s.Down() || !up && s.Service == backend.LMTP) { // HTTP has no greeting
			greets(ctx, set, name, s.Service)
		}
	}
	return up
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
