package mailsave

import (
	"context"
	"fmt"
	"sync"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	// More connections overlap the waits of Cyrus, which reads one file at a time, and rewrites its proc file twice for each command
	// (imapd.c, cmdloop). They also take more CPU time from deliveries, so only a run without a rate limit has them.
	limitedConnections, unlimitedConnections = 2, 4
	// maxFailures in a row make a connection give up, so that a hung backend does not cost a timeout for each account.
	maxFailures = 3
)

// source is one backend during one pass.
type source struct {
	*run
	server mbox.Server

	surveyed  sync.Once
	surveyErr error
	// unmapped are the names that only the backend has, by root, such as some calendars and #sieve.
	unmapped    map[mbox.Name][]mbox.Name
	annotations map[mbox.UserID][]cyrusadmin.Annotation
	seen        seenCache

	paceMu sync.Mutex
	due    time.Time // when the bytes so far may have been read
}

// saveAll gives each account a result.
func (s *source) saveAll(ctx context.Context, roots []mbox.Name) {
	queue := make(chan mbox.Name, len(roots))
	for _, root := range roots {
		queue <- root
	}
	close(queue)

	connections := limitedConnections
	if s.Rate == 0 {
		connections = unlimitedConnections
	}

	var workers sync.WaitGroup
	stopped := make([]error, min(connections, len(roots)))
	for i := range stopped {
		workers.Go(func() { stopped[i] = s.work(ctx, queue) })
	}
	workers.Wait()

	for root := range queue {
		s.finish(ctx, root, mailrepo.Entry{}, fmt.Errorf("reading %s: %w", s.server, stopped[0]))
	}
}

// work saves accounts over one connection at a time. An error is why it has left some in the queue.
func (s *source) work(ctx context.Context, queue <-chan mbox.Name) error {
	for failures := 1; ; failures++ {
		c, err := s.Dialer.Dial(ctx, s.server)
		if err != nil {
			return err
		}
		responded, err := s.session(ctx, c, queue)
		c.Close()

		if responded {
			failures = 1
		}
		if err == nil || failures == maxFailures || s.surveyErr != nil {
			return err
		}
	}
}

// session saves accounts until the queue is empty or the connection fails.
func (s *source) session(ctx context.Context, c *cyrusadmin.Client, queue <-chan mbox.Name) (responded bool, _ error) {
	s.surveyed.Do(func() { s.surveyErr = s.survey(ctx, c) })
	if s.surveyErr != nil {
		return false, s.surveyErr
	}

	for root := range queue {
		e, err := (&account{source: s, c: c, root: root}).save(ctx)
		s.finish(ctx, root, e, err)
		if err != nil && !cyrussync.IsRefusal(err) {
			return responded, err
		}
		responded = true
	}
	return responded, nil
}

// survey reads what would cost the size of the backend for each user (Cyrus: mboxlist.c, mboxlist_do_find).
func (s *source) survey(ctx context.Context, c *cyrusadmin.Client) error {
	naming, err := c.Naming(ctx)
	if err != nil {
		return err
	}

	s.unmapped, s.seen.asked, s.seen.states = map[mbox.Name][]mbox.Name{}, map[mbox.UserID]bool{}, map[string][]mailrepo.Seen{}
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

	return sleep.OrError(ctx, wait)
}
