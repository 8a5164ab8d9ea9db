package chaos

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

// relay stands in front of a node's cluster port. It delivers every request, and can close the connection instead of
// delivering the reply.
type relay struct {
	dropLarge atomic.Bool  // drop the reply to the next large request
	dropOneIn atomic.Int64 // drop replies at random; 0 for none
	dropped   atomic.Int64
}

// largeRequest is more than any part of a TLS handshake: a batch of log entries, or a snapshot.
const largeRequest = 4 << 10

// startRelay listens on a free port of host and returns that address.
func startRelay(t *testing.T, host, target string) (*relay, string) {
	ln, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	must(t, err)
	r := new(relay)
	var conns sync.WaitGroup
	t.Cleanup(func() { // after the nodes have stopped
		_ = ln.Close()
		conns.Wait()
	})
	conns.Go(func() {
		for {
			near, err := ln.Accept()
			if err != nil {
				return
			}
			conns.Go(func() { r.carry(near, target) })
		}
	})
	return r, ln.Addr().String()
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func (r *relay) carry(near net.Conn, target string) {
	far, err := net.Dial("tcp", target)
	if err != nil {
		_ = near.Close()
		return
	}
	pump := func(from net.Conn, to writerFunc) {
		_, _ = io.Copy(to, from)
		_ = errors.Join(near.Close(), far.Close())
	}
	var request atomic.Int64 // bytes since the last reply
	var wg sync.WaitGroup
	wg.Go(func() {
		pump(near, func(p []byte) (int, error) {
			request.Add(int64(len(p)))
			return far.Write(p)
		})
	})
	pump(far, func(p []byte) (int, error) {
		large, n := request.Swap(0) >= largeRequest, r.dropOneIn.Load()
		if large && r.dropLarge.Swap(false) || n > 0 && rand.Int64N(n) == 0 {
			r.dropped.Add(1)
			return 0, net.ErrClosed
		}
		return near.Write(p)
	})
	wg.Wait()
}

// Requests between nodes arrive and their replies are lost: once after a restart, and at random everywhere.
func TestLostReplies(t *testing.T) {
	long(t)
	r := newReport(t)
	lo, err := loopback.Claim()
	if errors.Is(err, loopback.ErrOneAddress) {
		t.Skip(err)
	}
	must(t, err)
	t.Cleanup(func() { must(t, lo.Release()) })
	o := stormOptions("")
	o.Net, o.Frontends = lo, 1
	relays := map[string]*relay{}
	for id, host := range map[string]string{"c1": lo.Host(1), "c2": lo.Host(2), "c3": lo.Host(3), "f1": lo.Host(21)} {
		var addr string
		relays[id], addr = startRelay(t, host, net.JoinHostPort(host, "7401"))
		o.Args = append(o.Args, "--set", id+"/cluster.advertise="+addr)
	}
	afterRestart := func(who func(*storm) (string, error)) func(*storm) error {
		return func(s *storm) error {
			id, err := who(s)
			if err == nil {
				err = s.c.Stop(id)
			}
			if err == nil {
				err = s.goOn(150)
			}
			if err != nil {
				return err
			}
			relays[id].dropLarge.Store(true)
			if err := s.start(id); err != nil {
				return err
			}
			if err := s.c.Equal(); err != nil {
				return fmt.Errorf("%s does not catch up: %w", id, err)
			}
			if relays[id].dropLarge.Load() {
				return errors.New("no reply was dropped")
			}
			return nil
		}
	}
	newStorm(r, harness.Start(t, o), r.rand()).run([]fault{
		{kind: "first reply of a restarted learner lost", do: afterRestart((*storm).learner)},
		{kind: "first reply of a restarted follower lost", do: afterRestart((*storm).follower)},
		{kind: "replies lost everywhere", do: func(s *storm) error {
			for _, link := range relays {
				link.dropped.Store(0)
				link.dropOneIn.Store(30)
				defer link.dropOneIn.Store(0)
			}
			for relays["f1"].dropped.Load() < 10 {
				if err := s.goOn(50); err != nil {
					return err
				}
			}
			return nil
		}},
	})
}
