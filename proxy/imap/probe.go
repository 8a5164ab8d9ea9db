package imap

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/placement"
)

// probesAtOnce is how many backends are visited at a time: one that hangs keeps nobody from hearing of the others.
const probesAtOnce = 8

// probeSoon is when backends are looked at again if one did not answer, or none is known yet: what operators see of
// them shall be true soon after they come back.
const probeSoon = 5 * time.Second

// probe keeps the capability table fresh by short visits to every backend under our own identity.
func (srv *Server) probe(ctx context.Context) {
	for {
		list := srv.cfg.Backends.All()
		var answered atomic.Int64
		srv.caps.keep(list)
		var visits sync.WaitGroup
		turns := make(chan struct{}, probesAtOnce)
		for _, server := range list {
			turns <- struct{}{}
			visits.Go(func() {
				if srv.visit(ctx, server) {
					answered.Add(1)
				}
				<-turns
			})
		}
		visits.Wait()
		pause := srv.cfg.ProbeInterval
		if len(list) == 0 || int(answered.Load()) < len(list) {
			pause = min(pause, probeSoon)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// visit looks at one backend, and reports whether it answers.
func (srv *Server) visit(ctx context.Context, server mbox.Server) bool {
	if ctx.Err() != nil {
		return false
	}
	so, err := srv.connect(ctx, server, "", "")
	if err != nil {
		if ctx.Err() == nil {
			srv.cfg.Logger.Debug("backend not probed", "backend", server, "err", err)
		}
		return false
	}
	defer so.Net.Close()
	defer context.AfterFunc(ctx, func() { so.Net.Close() })()
	srv.caps.learn(server, so.Caps)
	so.Net.SetDeadline(time.Now().Add(time.Second))
	if srv.cfg.Placement.NeedsSpace() {
		if s, err := cyrusadmin.New(so.Conn, srv.cfg.Namespace).FreeSpace(ctx); err == nil {
			srv.place.learn(server, placement.Space(s))
		}
	}
	_, _ = so.Run("LOGOUT") // the login has already shown that the backend works
	return true
}
