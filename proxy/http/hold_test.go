package http

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"murder/internal/backend"
	"murder/internal/locate"
	"murder/internal/mbox"
	"murder/proxy/login"
)

// holding is a map in which a move can hold alice.
type holding struct {
	login.Directory
	on      atomic.Bool
	refused chan struct{} // signals that a lookup has met the hold
}

type holdingView struct {
	mbox.View
	h *holding
}

func (h *holding) View() mbox.View { return holdingView{h.Directory.View(), h} }

func (v holdingView) MoveState(name mbox.Name) (open, held bool) {
	if held = name == "user.alice" && v.h.on.Load(); held {
		select {
		case v.h.refused <- struct{}{}:
		default:
		}
	}
	return held, held
}

func TestHold(t *testing.T) {
	h, arrived := &holding{refused: make(chan struct{}, 1)}, make(chan struct{})
	s := newSite(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/dav/" {
			arrived <- struct{}{}
			<-r.Context().Done()
		}
	}, func(cfg *login.Config) { h.Directory, cfg.Directory = cfg.Directory, h })
	idle, push, slow := s.dial(), s.dial(), s.dial()
	idle.ask(200, "GET /dav/", alice)
	push.send("GET /jmap/eventsource/", alice)
	slow.send("GET /dav/slow", alice)
	<-arrived
	<-arrived

	h.on.Store(true)
	if err := locate.Evict(t.Context(), s.Occupants(func(name mbox.Name) bool { return name == "user.alice" })); err != nil {
		t.Fatal(err)
	}
	for _, c := range []*client{push, slow} {
		if rest, _ := io.ReadAll(c.in); len(rest) > 0 {
			t.Errorf("an evicted request got %q", rest)
		}
	}

	// A new request waits for the end of the hold, while other users are served.
	before := s.requests.Load()
	select {
	case <-h.refused:
	default:
	}
	idle.send("GET /dav/", alice)
	<-h.refused
	s.dial().ask(200, "GET /dav/", carol)
	if n := s.requests.Load() - before; n != 1 {
		t.Errorf("%d requests reached the backend during the hold, want only carol's", n)
	}
	h.on.Store(false)
	idle.want(200)
}

// switching is a site whose switchover begins while a connection to the backend is being opened.
type switching struct {
	login.Directory
	login.Backends
	begun atomic.Bool
}

type switchingView struct {
	mbox.View
	s *switching
}

func (s *switching) View() mbox.View { return switchingView{s.Directory.View(), s} }

func (v switchingView) OffLimits(mbox.Server) bool { return v.s.begun.Load() }

func (s *switching) Dial(ctx context.Context, server mbox.Server, svc backend.Service) (*backend.Conn, error) {
	s.begun.Store(true)
	return s.Backends.Dial(ctx, server, svc)
}

func TestSwitchoverDuringDial(t *testing.T) {
	s := newSite(t, func(http.ResponseWriter, *http.Request) { t.Error("the request has reached the old server") }, func(cfg *login.Config) {
		sw := &switching{Directory: cfg.Directory, Backends: cfg.Backends}
		cfg.Directory, cfg.Backends = sw, sw
	})
	s.dial().ask(503, "GET /dav/", alice)
}
