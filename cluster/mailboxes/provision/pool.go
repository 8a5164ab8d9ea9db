package provision

import (
	"context"
	"sync"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrusconf/profile"
	"murder/internal/mbox"
)

const (
	// A connection is kept for the next request of a list. Its age is limited, so that new settings take effect.
	maxIdle, maxAge = 2 * time.Second, time.Minute
	// shortcutLimit bounds the steps that only save time.
	shortcutLimit = time.Second
)

// conn is a connection that can serve several requests in turn.
type conn struct {
	*cyrusadmin.Client
	opened  time.Time
	ended   bool             // a command has closed it
	profile *profile.Profile // nil until it is needed
}

// pool has the idle connections.
type pool struct {
	idle sync.Map // *conn to the time of its return
}

// take returns nil if there is no connection to the server.
func (p *pool) take(server mbox.Server) *conn {
	for key, since := range p.idle.Range {
		if c := key.(*conn); c.Conn().Server == server && p.idle.CompareAndDelete(c, since) {
			return c
		}
	}
	return nil
}

// put keeps a connection, unless its last use has failed.
func (p *pool) put(c *conn, failure error) {
	if failure != nil || c.ended || time.Since(c.opened) > maxAge {
		c.Close()
		return
	}

	since := new(time.Now())
	p.idle.Store(c, since)
	time.AfterFunc(maxIdle, func() {
		if unused := p.idle.CompareAndDelete(c, since); unused {
			c.Close()
		}
	})
}

// connect is dial, but prefers an idle connection that still responds. The caller must put it back.
func (s *Service) connect(ctx context.Context, server mbox.Server) (*conn, error) {
	if c := s.pool.take(server); c != nil {
		if s.usable(ctx, c) {
			return c, nil
		}
		c.Close()
	}

	client, err := s.dial(ctx, server)
	if err != nil {
		return nil, err
	}
	return &conn{Client: client, opened: time.Now()}, nil
}

// usable does not repeat the test for a restored backend, because no connection survives a restore.
func (s *Service) usable(ctx context.Context, c *conn) bool {
	if settings, err := s.admin.Settings(c.Conn().Server); err != nil || settings.Fenced {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, shortcutLimit)
	defer cancel()
	_, err := c.Conn().RunContext(ctx, "NOOP")
	return err == nil
}

// profileOf returns the options of a connection's backend. They are empty unless its agent reports them.
func (s *Service) profileOf(ctx context.Context, c *conn) profile.Profile {
	if c.profile == nil {
		ctx, cancel := context.WithTimeout(ctx, shortcutLimit)
		defer cancel()
		c.profile = new(s.cfg.Profile(ctx, s.host, c.Conn().Server))
	}
	return *c.profile
}
