package health

import (
	"context"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

const (
	diskEvery   = 15 * time.Minute // each reading makes Cyrus log an error: see cyrusadmin.Client.FreeSpace
	diskTimeout = backend.LoginLimit
)

type diskReading struct {
	admin.Disk
	tried time.Time
}

// due lets a routine query cause only the first reading, so that a console that is left open logs no errors in Cyrus.
func (d diskReading) due(q Query, now time.Time) bool {
	return now.Sub(d.tried) >= diskEvery && (!q.Routine || d.At.IsZero())
}

// readDisks updates the disk space of the backends whose lookout this frontend is, or of all if it is the only one queried.
// It waits briefly. After a failure the previous reading stays, with its time.
func (m *Monitor) readDisks(ctx context.Context, q Query) {
	set := m.cfg.Set()
	if set == nil {
		return
	}
	var readings runs
	for _, server := range m.unfenced(m.cfg.InUse()) {
		if !m.Lookout(server).Self && !q.Alone || !set.Usable(server, backend.IMAP) || !q.Ping && !slices.Contains(q.Disks, server) {
			continue
		}
		m.watcher.mu.Lock()
		if w := m.watcher.of(server); w.disk.due(q, time.Now()) {
			done := make(chan struct{})
			w.disk.tried, readings = time.Now(), append(readings, done)
			m.host.Go(func(ctx context.Context) {
				defer close(done)
				if disk, ok := readDisk(ctx, set, server); ok {
					m.watcher.mu.Lock()
					defer m.watcher.mu.Unlock()
					w.disk.Disk = disk
				}
			})
		}
		m.watcher.mu.Unlock()
	}
	ctx, cancel := context.WithTimeout(ctx, pingWait)
	defer cancel()
	readings.await(ctx)
}

func readDisk(ctx context.Context, set *backend.Set, server mbox.Server) (admin.Disk, bool) {
	ctx, cancel := context.WithTimeout(set.Probing(ctx), diskTimeout)
	defer cancel()
	conn, err := imapclient.Dialer{Backends: set}.Connect(ctx, server, "", "")
	if err != nil {
		return admin.Disk{}, false
	}
	defer conn.Net.Close()
	kib, err := cyrusadmin.New(conn, mbox.Namespace{}).FreeSpace(ctx)
	if err != nil || kib.Total <= 0 {
		return admin.Disk{}, false
	}
	return admin.Disk{FreeBytes: uint64(max(kib.Free, 0) * 1024), TotalBytes: uint64(kib.Total * 1024), At: time.Now()}, true
}
