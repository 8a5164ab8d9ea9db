package mailsave

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	connections = 2
	// maxFailures in a row make a connection give up, so that a hung backend does not cost a timeout for each account.
	maxFailures = 3
)

// source is one backend during one pass.
type source struct {
	*run
	server mbox.Server

	// unmapped are the names that only the backend has, by root, such as some calendars and #sieve.
	unmapped    map[mbox.Name][]mbox.Name
	annotations map[mbox.UserID][]cyrusadmin.Annotation
	seen        seenCache

	paceMu sync.Mutex
	due    time.Time // when the bytes so far may have been read
}

// saveAll fails only if that ends the run.
func (s *source) saveAll(ctx context.Context, roots []mbox.Name) error {
	queue := make(chan mbox.Name, len(roots))
	for _, root := range roots {
		queue <- root
	}
	close(queue)

	c, err := s.Dialer.Dial(ctx, s.server)
	if err == nil {
		if err = s.survey(ctx, c); err != nil {
			c.Close()
		}
	}

	if err == nil {
		workers, ctx := errgroup.WithContext(ctx)
		stopped := make([]error, min(connections, len(roots)))
		for i := range stopped {
			first := c
			workers.Go(func() (fatal error) {
				stopped[i], fatal = s.work(ctx, first, queue)
				return fatal
			})
			c = nil
		}
		if fatal := workers.Wait(); fatal != nil {
			return fatal
		}
		err = stopped[0]
	}

	for root := range queue {
		if fatal := s.finish(ctx, root, mailrepo.Entry{}, fmt.Errorf("reading %s: %w", s.server, err)); fatal != nil {
			return fatal
		}
	}
	return nil
}

// survey reads what would cost the size of the backend for each user (Cyrus: mboxlist.c, mboxlist_do_find).
func (s *source) survey(ctx context.Context, c *cyrusadmin.Client) error {
	naming, err := c.Naming(ctx)
	if err != nil {
		return err
	}

	s.unmapped = map[mbox.Name][]mbox.Name{}
	err = c.IDsAndValidity(ctx, func(ext mbox.Extern, _ string, _ uint32) {
		for _, name := range naming.Internal(ext) {
			if root, at := s.Map.Place(name); at != s.server && name != root {
				s.unmapped[root] = append(s.unmapped[root], name)
			}
		}
	})
	if err != nil {
		return err
	}

	s.annotations, err = c.ServerAnnotations(ctx)
	return err
}

// work saves accounts over one connection, which may be nil at first. stopped is why it has left some in the queue.
func (s *source) work(ctx context.Context, c *cyrusadmin.Client, queue <-chan mbox.Name) (stopped, fatal error) {
	defer func() {
		if c != nil {
			c.Close()
		}
	}()

	for failures := 0; failures < maxFailures; {
		if c == nil {
			if c, stopped = s.Dialer.Dial(ctx, s.server); stopped != nil {
				return stopped, nil
			}
		}
		root, more := <-queue
		if !more {
			return nil, nil
		}

		e, err := (&account{source: s, c: c, root: root}).save(ctx)
		if fatal := s.finish(ctx, root, e, err); fatal != nil {
			return nil, fatal
		}

		if err == nil || cyrussync.IsRefusal(err) {
			failures = 0
			continue
		}
		c.Close()
		c, stopped = nil, err
		failures++
	}
	return stopped, nil
}

// pace waits until some more bytes fit the rate.
func (s *source) pace(ctx context.Context, bytes int64) error {
	if s.Rate == 0 {
		return nil
	}

	s.paceMu.Lock()
	if earliest := time.Now().Add(-time.Second); s.due.Before(earliest) {
		s.due = earliest
	}
	s.due = s.due.Add(time.Duration(float64(bytes) / float64(s.Rate) * float64(time.Second)))
	wait := time.Until(s.due)
	s.paceMu.Unlock()

	if wait <= 0 {
		return nil
	}
	return sleep.OrError(ctx, wait)
}
