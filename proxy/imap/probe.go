package imap

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/placement"
)

// probesAtOnce is how many backends are visited at a time: one that hangs keeps nobody from hearing of the others.
const probesAtOnce = 8

// probeSoon is when a backend that did not respond is visited again, so that operators see its recovery soon.
const probeSoon = 5 * time.Second

// probesPerSpace makes the query for free space rare: each one ends a process of Cyrus, which logs an error.
const probesPerSpace = 10

// probe keeps the capability table fresh by short visits to every backend under our own identity.
func (srv *Server) probe(ctx context.Context) {
	var mu sync.Mutex
	responded, visited := make(map[mbox.Server]time.Time), make(map[mbox.Server]int)
	for {
		list := srv.cfg.Backends.All()
		srv.caps.keep(list)
		maps.DeleteFunc(responded, func(server mbox.Server, at time.Time) bool {
			return time.Since(at) >= srv.cfg.ProbeInterval || srv.cfg.Backends.Hung(server, backend.IMAP)
		})
		due := slices.DeleteFunc(slices.Clone(list), func(server mbox.Server) bool { return !responded[server].IsZero() })
		var visits sync.WaitGroup
		turns := make(chan struct{}, probesAtOnce)
		for _, server := range due {
			turns <- struct{}{}
			visits.Go(func() {
				mu.Lock()
				readSpace := visited[server]%probesPerSpace == 0
				mu.Unlock()
				if srv.visit(ctx, server, readSpace) {
					mu.Lock()
					responded[server] = time.Now()
					visited[server]++
					mu.Unlock()
				}
				<-turns
			})
		}
		visits.Wait()
		select {
		case <-time.After(min(srv.cfg.ProbeInterval, probeSoon)):
		case <-ctx.Done():
			return
		}
	}
}

// visit looks at one backend, and reports whether it answers.
func (srv *Server) visit(ctx context.Context, server mbox.Server, readSpace bool) bool {
	if ctx.Err() != nil {
		return false
	}
	so, err := srv.connect(ctx, server, "", "")
	if err != nil {
		if ctx.Err() == nil {
			srv.cfg.Logger.Debug("backend probe failed", "backend", server, "err", err)
		}
		return false
	}
	defer so.Net.Close()
	defer context.AfterFunc(ctx, func() { so.Net.Close() })()
	srv.caps.learn(server, so.Caps)
	so.Net.SetDeadline(time.Now().Add(time.Second))
	if srv.cfg.Placement.NeedsSpace() && readSpace {
		if s, err := cyrusadmin.New(so.Conn, srv.cfg.Namespace).FreeSpace(ctx); err == nil {
			srv.place.learn(server, placement.Space(s))
		}
		return true
	}
	_, _ = so.Run("LOGOUT") // the login has already shown that the backend works
	return true
}
