package mupdate

import (
	"context"
	"slices"
	"sync"
	"time"

	"murder/internal/mbox"
	"murder/internal/sleep"
)

// renameRefused asks for the old name of a refused rename.
func (c *conn) renameRefused() mbox.Write {
	w := mbox.Write{Kind: mbox.EndSession, Name: c.ending.Refused(), By: c.session}
	w.By.Flags |= mbox.RenameRefused
	return w
}

// undoRename does so at once. If that fails it is said again at the end.
func (c *conn) undoRename() {
	ctx, cancel := c.context(c.srv.cfg.CommandTimeout)
	defer cancel()
	if _, err := c.srv.cfg.Directory.Write(ctx, []mbox.Write{c.renameRefused()}); err == nil {
		c.ending.Told()
	}
}

// endSession tells the directory that a session which wrote is over: what it reserved and did not
// use is released early, and what it left half done is recorded. A name in it marks a write whose
// answer may not have arrived: the backend then undoes on its side what stands here.
func (c *conn) endSession() {
	c.endPush(false)
	if !c.wrote {
		return
	}
	var writes []mbox.Write
	if c.ending.Refused() != "" {
		writes = append(writes, c.renameRefused())
	}
	w := mbox.Write{Kind: mbox.EndSession, Name: c.open, By: c.session}
	w.By.Flags |= c.ending.Flags()
	writes = append(writes, w)
	ctx, cancel := context.WithTimeout(c.srv.ctx, c.srv.cfg.CommandTimeout)
	defer cancel()
	if _, err := c.srv.cfg.Directory.Write(ctx, writes); err != nil {
		c.log.Info("cannot record the end of a session yet: its reservations last longer", "err", err)
		c.srv.ends.add(c.srv, writes)
	}
}

// ends are what could not be said about the ends of sessions. It is said when there is a quorum again; that
// it may be said twice does no harm.
type ends struct {
	mu      sync.Mutex
	waiting []mbox.Write
	running bool
	wg      sync.WaitGroup
}

const (
	maxEnds   = 4096 // the oldest are forgotten beyond
	endsRetry = time.Second
)

func (e *ends) add(s *Server, writes []mbox.Write) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.waiting = append(e.waiting, writes...); len(e.waiting) > maxEnds {
		s.log.Warn("too many closed sessions are waiting to be recorded: dropping the oldest, whose reservations last their full lease")
		e.waiting = slices.Clone(e.waiting[len(e.waiting)-maxEnds/2:])
	}
	if !e.running {
		e.running = true
		e.wg.Go(func() { e.repeat(s) })
	}
}

// repeat runs until all has been said, one session after the other, or the server has ended.
func (e *ends) repeat(s *Server) {
	sleep.For(s.ctx, endsRetry)
	for s.ctx.Err() == nil {
		one := e.take()
		if len(one) == 0 {
			return
		}
		ctx, cancel := context.WithTimeout(s.ctx, s.cfg.CommandTimeout)
		_, err := s.cfg.Directory.Write(ctx, one)
		cancel()
		if err != nil {
			e.mu.Lock()
			e.waiting = append(one, e.waiting...)
			e.mu.Unlock()
			sleep.For(s.ctx, endsRetry)
		}
	}
}

// take returns what waits of the session that has waited longest; nothing is the end of repeat.
func (e *ends) take() []mbox.Write {
	e.mu.Lock()
	defer e.mu.Unlock()
	k := 0
	for k < len(e.waiting) && e.waiting[k].By.ID == e.waiting[0].By.ID {
		k++
	}
	one := slices.Clone(e.waiting[:k])
	e.waiting = e.waiting[k:]
	e.running = k > 0
	return one
}
