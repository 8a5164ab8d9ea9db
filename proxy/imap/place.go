package imap

import (
	"sync"
	"sync/atomic"
	"time"

	"murder/internal/mbox"
	"murder/internal/placement"
)

const (
	// probesPerSpace is for how many probe intervals a reading of the disk space is used.
	probesPerSpace = 10
	// spaceWait is how long a new mailbox waits for new readings. The previous ones apply after that.
	spaceWait = 2 * time.Second
)

// placer holds what the frontend knows for placement: whose turn it is, and the backends' disk space at the last probe.
type placer struct {
	turn atomic.Uint64

	mu     sync.Mutex
	space  map[mbox.Server]placement.Space
	readAt map[mbox.Server]time.Time // of the latest attempt

	reading sync.Mutex // held while stale readings are repeated
}

// order returns the servers that may get a new mailbox, the best first.
func (p *placer) order(srv *Server, name mbox.Name) []mbox.Server {
	candidates := srv.cfg.Placement.Candidates(name, srv.cfg.Backends.All())
	if srv.cfg.Placement.NeedsSpace() && srv.cfg.ProbeInterval > 0 {
		p.readStale(srv, candidates)
	}

	srv.awaitTables(srv.cfg.Directory.View()) // old counts only make the choice less even
	count := srv.follow.population()
	for i, c := range candidates {
		candidates[i].Mailboxes, candidates[i].Space = count[c.Server], p.of(c.Server)
		candidates[i].Closed = c.Closed || srv.braked(c.Server)
	}
	return srv.cfg.Placement.Order(candidates, p.turn.Add(1))
}

// readStale updates the candidates' disk space. Only a placement does that: each reading ends a process of Cyrus, which logs an error.
func (p *placer) readStale(srv *Server, candidates []placement.Candidate) {
	p.reading.Lock()
	defer p.reading.Unlock()

	started, done := 0, make(chan struct{}, len(candidates))
	for _, c := range candidates {
		if c.Closed || p.age(c.Server) < probesPerSpace*srv.cfg.ProbeInterval {
			continue
		}
		p.markRead(c.Server)
		started++
		srv.work.Go(func() {
			srv.visit(srv.cfg.Backends.Probing(srv.ctx), c.Server, true)
			done <- struct{}{}
		})
	}

	timeout := time.After(spaceWait)
	for range started {
		select {
		case <-done:
		case <-timeout:
			return
		}
	}
}

func (p *placer) age(server mbox.Server) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.readAt[server])
}

func (p *placer) markRead(server mbox.Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.readAt == nil {
		p.readAt = make(map[mbox.Server]time.Time)
	}
	p.readAt[server] = time.Now()
}

func (p *placer) of(server mbox.Server) placement.Space {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.space[server]
}

func (p *placer) learn(server mbox.Server, s placement.Space) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.space == nil {
		p.space = make(map[mbox.Server]placement.Space)
	}
	p.space[server] = s
}
