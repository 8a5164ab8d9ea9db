package relay

import (
	"context"
	"sync"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	queryLimit = 10 * time.Second
	// reuseLimit is shorter, because the host of a cached connection may have restarted without closing it.
	reuseLimit = 2 * time.Second
	cacheFor   = 15 * time.Second
)

// clientCache keeps one idle IMAP connection to each server. With sync_rightnow_channel every Cyrus process logs in to the
// relay, and a refused sync_client does so every few seconds.
type clientCache struct {
	idle sync.Map // mbox.Server to *cachedClient
}

// cachedClient identifies one stay in the cache.
type cachedClient struct{ client *cyrusadmin.Client }

func (c *clientCache) take(server mbox.Server) *cyrusadmin.Client {
	entry, _ := c.idle.LoadAndDelete(server)
	if cached, ok := entry.(*cachedClient); ok {
		return cached.client
	}
	return nil
}

func (c *clientCache) put(server mbox.Server, client *cyrusadmin.Client) {
	entry := &cachedClient{client}
	_, occupied := c.idle.LoadOrStore(server, entry)
	if occupied {
		client.Close()
		return
	}

	time.AfterFunc(cacheFor, func() {
		unused := c.idle.CompareAndDelete(server, entry)
		if unused {
			client.Close()
		}
	})
}

// query reads from a server as its administrator. read may be called twice.
func (s *Service) query(ctx context.Context, server mbox.Server, read func(context.Context, *cyrusadmin.Client) error) error {
	try := func(client *cyrusadmin.Client, limit time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		if err := read(ctx, client); err != nil {
			client.Close()
			return err
		}
		s.clients.put(server, client)
		return nil
	}

	cached := s.clients.take(server)
	if cached != nil {
		if err := try(cached, reuseLimit); err == nil {
			return nil
		}
	}

	client, err := s.admin.Dial(ctx, server)
	if err != nil {
		return err
	}
	return try(client, queryLimit)
}
