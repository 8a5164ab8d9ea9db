package relay

import (
	"context"
	"time"

	"murder/internal/mbox"
)

// If sync_server cannot write a file, it takes the rest of the message for commands, and runs or logs each line (dlist.c,
// reservefile; sync_server.c, cmdloop). Closing the connection then is too late: the message is already in its socket.
//
// So a test file goes first, and fails in the message's place. One of the same size doubles the traffic, so the relay reads the
// replica's free space. While that is ample, a short test per command finds a disk that something else has filled.

const (
	// bufferedSize is what stdio holds, so Cyrus has read all of such a file before a write can fail.
	bufferedSize = 4096
	// shortTest takes a block, also on a file system that keeps small files in the inode.
	shortTest = 4096
	// testMargin allows for other writers between a test file and its message.
	testMargin = 8 << 10

	// readAfter is how many tested bytes are worth a reading. Cyrus logs an error for each.
	readAfter = 1 << 20
	// readingAge is how long a reading, or a failed upload, counts.
	readingAge = 15 * time.Minute
	// lowSpace is the free space below which all files are tested.
	lowSpace = 256 << 20
)

// space is what a relay knows of a replica's disk. Service.mu guards it.
type space struct {
	credit  int64 // bytes that may be uploaded without a full test
	expires time.Time

	tested      int64 // bytes since the last reading
	nextReading time.Time
	failed      time.Time // the last upload that has
}

// spend reports whether a file is known to fit.
func (s *space) spend(size int64, now time.Time) (fits bool) {
	s.credit -= size + bufferedSize // its last block and its index records
	fits = s.credit >= 0 && now.Before(s.expires)
	if !fits {
		s.tested += size
	}
	return fits
}

// claimReading reports whether the caller should read the free space now.
func (s *space) claimReading(now time.Time) bool {
	due := s.tested >= readAfter && !now.Before(s.nextReading)
	if due {
		s.nextReading = now.Add(readingAge)
	}
	return due
}

// record takes a reading. It leaves half of the space to other writers.
func (s *space) record(free int64, now time.Time) {
	if free >= lowSpace && now.Sub(s.failed) >= readingAge {
		*s = space{credit: free / 2, expires: now.Add(readingAge)}
	}
}

// fail distrusts readings for a while: they show neither inodes nor quotas.
func (s *space) fail(now time.Time) { *s = space{failed: now, nextReading: now.Add(readingAge)} }

// spendSpace reports whether a file is known to fit on a replica.
func (s *Service) spendSpace(replica mbox.Server, size int64) (fits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known, now := &s.historyOf(replica).space, time.Now()

	fits = known.spend(size, now)
	if known.claimReading(now) {
		s.host.Go(func(ctx context.Context) { s.readSpace(ctx, replica) })
	}
	return fits
}

func (s *Service) readSpace(ctx context.Context, replica mbox.Server) {
	var free int64
	client, err := s.admin.Dial(ctx, replica)
	if err == nil {
		defer client.Close()
		free, err = client.FreeOnEachPartition(ctx)
	}
	if err != nil || free < lowSpace {
		s.host.Log.Info("the replica's free space is low or unknown; testing it before each upload", "replica", replica, "free", free, "err", err)
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.historyOf(replica).space.record(free, time.Now())
}
