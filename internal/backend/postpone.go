package backend

import "sync"

// Postponements counts overlapping reasons to postpone the Drain of one connection. Its methods may be called from any goroutine.
type Postponements struct {
	mu   sync.Mutex
	open int
	end  func()
}

// Add makes Drain wait for c until each Add has had its Done.
func (p *Postponements) Add(c *Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open == 0 {
		p.end = c.PostponeDrain()
	}
	p.open++
}

// Done ends one Add.
func (p *Postponements) Done() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open--
	if p.open == 0 {
		p.end()
	}
}
