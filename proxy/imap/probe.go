package imap

import (
	"context"
	"sync"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/placement"
)

// probesAtOnce is how many backends are visited at a time: one that hangs keeps nobody from hearing of the others.
const probesAtOnce = 8

// probeSoon is when a backend that did not respond is visited again, so that operators see its recovery soon.
const probeSoon = 5 * time.Second

// probe keeps the capability table fresh by short visits to the backends under our own identity.
func (srv *Server) probe(ctx context.Context) {
	ctx = srv.cfg.Backends.Probing(ctx)
	for {
		list := srv.cfg.Backends.All()
		srv.caps.keep(list)

		var visits sync.WaitGroup
		turns := make(chan struct{}, probesAtOnce)
		for _, server := range srv.refresh.Due(list, srv.cfg.Backends.State, srv.cfg.ProbeInterval, srv.cfg.ProbeOnce) {
			turns <- struct{}{}
			visits.Go(func() {
				srv.visit(ctx, server, srv.caps.of(server) == nil)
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

// visit looks at one backend.
func (srv *Server) visit(ctx context.Context, server mbox.Server, readSpace bool) {
	if ctx.Err() != nil {
		return
	}
	so, err := srv.connect(ctx, server, "", "")
	if err != nil {
		if ctx.Err() == nil {
			srv.cfg.Logger.Debug("backend probe failed", "backend", server, "err", err)
		}
		return
	}
	defer so.Net.Close()
	defer context.AfterFunc(ctx, func() { so.Net.Close() })()
	srv.caps.learn(server, so.Caps)
	srv.refresh.Learned(server)
	so.Net.SetDeadline(time.Now().Add(time.Second))
	if srv.cfg.Placement.NeedsSpace() && readSpace {
		srv.place.markRead(server)
		if s, err := cyrusadmin.New(so.Conn, srv.cfg.Namespace).FreeSpace(ctx); err == nil {
			srv.place.learn(server, placement.Space(s))
		}
		return
	}
	_, _ = so.Run("LOGOUT") // the login has already shown that the backend works
}
