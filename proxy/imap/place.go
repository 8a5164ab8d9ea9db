package imap

import (
	"sync"
	"sync/atomic"

	"murder/internal/mbox"
	"murder/internal/placement"
)

// placer holds what the frontend knows for placement: whose turn it is, and the backends' disk space at the last probe.
type placer struct {
	turn atomic.Uint64

	mu    sync.Mutex
	space map[mbox.Server]placement.Space
}

// order returns the servers that may get a new mailbox, the best first.
func (p *placer) order(srv *Server, name mbox.Name) []mbox.Server {
	candidates := srv.cfg.Placement.Candidates(name, srv.cfg.Backends.All())
	count := srv.follow.population()
	for i, c := range candidates {
		candidates[i].Mailboxes, candidates[i].Space = count[c.Server], p.of(c.Server)
		candidates[i].Closed = c.Closed || srv.braked(c.Server)
	}
	return srv.cfg.Placement.Order(candidates, p.turn.Add(1))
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
