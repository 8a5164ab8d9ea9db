package backendcheck

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// A mailbox that does not open may only be locked, and a disk may only be slow. So a partition is hung only if the tests of several
// users, each on its own connection, have all had no result for a long time. They keep waiting, because each occupies a process of
// Cyrus. The first result ends that state.

const (
	// quickLimit is for the usual test, on one connection.
	quickLimit = 3 * time.Second
	// maxAttempts begin attemptEvery apart.
	maxAttempts, attemptEvery = 4, 2 * time.Second
	hungAfter                 = 12 * time.Second
	// attemptLife ends connections whose server has vanished.
	attemptLife = 10 * time.Minute

	// SpoolTestLimit is the longest that SpoolTester.Test takes after its first login.
	SpoolTestLimit = quickLimit + hungAfter
)

// SpoolTester tests one server's spool. It is not safe for concurrent use.
type SpoolTester struct {
	// Dial logs in as the administrator.
	Dial func(context.Context) (*cyrusadmin.Client, error)
	// Go runs an attempt, which can outlast its test.
	Go func(func(context.Context))

	waiting map[string]*attempts // by partition
}

// attempts test one partition.
type attempts struct {
	began    time.Time
	loggedIn chan struct{} // has a value for each attempt that has got so far
	count    int

	finish sync.Once
	done   chan struct{}
	result Partition
	err    error
}

// Test is TestSpool, but also finds hung partitions. It may close the connection.
func (t *SpoolTester) Test(ctx context.Context, admin *cyrusadmin.Client, sample Sample) (Spool, error) {
	maps.DeleteFunc(t.waiting, func(name string, a *attempts) bool { return a.ended() || sample[name] == nil })
	if len(t.waiting) == 0 {
		quick, cancel := context.WithTimeout(ctx, quickLimit)
		defer cancel()
		spool, err := TestSpool(quick, admin, sample)
		if deadline, _ := quick.Deadline(); err == nil || time.Now().Before(deadline) {
			return spool, err
		}
		t.waiting = map[string]*attempts{}
	}

	for name, mailboxes := range sample {
		if t.waiting[name] == nil {
			t.waiting[name] = t.start(name, mailboxes)
		}
	}

	var spool Spool
	for _, name := range slices.Sorted(maps.Keys(sample)) {
		p, err := t.waiting[name].await(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("testing partition %s: %w", name, err)
		}
		spool = append(spool, p)
	}
	return spool, nil
}

// startingPoints returns the sample once for each of the first owners, beginning with a mailbox of that owner.
func startingPoints(mailboxes []mbox.Name) (list [][]mbox.Name) {
	seen := map[string]bool{}
	for i, name := range mailboxes {
		owner, _ := name.User() // all shared mailboxes have one lock (Cyrus: user.c, user_namespacelock_full)
		if !seen[owner] && len(list) < maxAttempts {
			seen[owner] = true
			list = append(list, slices.Concat(mailboxes[i:], mailboxes[:i]))
		}
	}
	return list
}

func (t *SpoolTester) start(partition string, mailboxes []mbox.Name) *attempts {
	samples := startingPoints(mailboxes)
	if len(samples) == 1 && partition != "" { // then only a write, which takes no lock, tells a locked user from hung storage
		samples = append(samples, nil)
	}

	a := &attempts{began: time.Now(), count: len(samples), loggedIn: make(chan struct{}, len(samples)), done: make(chan struct{})}
	for i, sample := range samples {
		t.Go(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, attemptLife)
			defer cancel()
			go func() { <-a.done; cancel() }()

			sleep.For(ctx, time.Duration(i)*attemptEvery)
			p, err := t.attempt(ctx, a, partition, sample)
			a.finish.Do(func() { a.result, a.err = p, err; close(a.done) })
		})
	}
	return a
}

func (t *SpoolTester) attempt(ctx context.Context, a *attempts, partition string, mailboxes []mbox.Name) (Partition, error) {
	if err := ctx.Err(); err != nil {
		return Partition{}, err
	}
	admin, err := t.Dial(ctx)
	if err != nil {
		return Partition{}, err
	}
	defer admin.Close()

	a.loggedIn <- struct{}{}
	if mailboxes == nil {
		return testStoring(ctx, admin, partition, partition)
	}
	return testPartition(ctx, admin, partition, mailboxes)
}

func (a *attempts) ended() bool {
	select {
	case <-a.done:
		return true
	default:
		return false
	}
}

func (a *attempts) await(ctx context.Context, partition string) (Partition, error) {
	select {
	case <-a.done:
	case <-ctx.Done():
		return Partition{}, ctx.Err()
	case <-time.After(time.Until(a.began.Add(hungAfter))):
	}

	switch {
	case a.ended():
		return a.result, a.err
	case len(a.loggedIn) < max(a.count, 2):
		return Partition{}, errors.New("the server is too slow")
	}
	return Partition{Name: partition, State: PartitionHung, Failed: a.count}, nil
}
