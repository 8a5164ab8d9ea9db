//go:build cyrus

package moves

import (
	"fmt"
	"testing"
	"time"

	"murder/cluster/moves/move"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// TestQueuedMail has an MTA that looks up the transport when it accepts a message, and delivers there ten minutes later.
// move.settle has its default. The short form is in testClients.
func TestQueuedMail(t *testing.T) {
	harness.Long(t)
	t.Parallel()
	const queued, settle = 10 * time.Minute, 15 * time.Minute
	s := startPairSite(t, harness.Options{Coordinators: 1, Args: []string{"--set", fmt.Sprint("move.settle=", settle)}}, cyrus.Options{Users: []string{"u1"}})
	u, before := s.create(t, "u1")

	type message struct {
		id, addr string
		due      time.Time
	}
	var queue []message
	var ids []string
	routes := map[string]int{}
	trusted := map[string]string{} // this MTA has no login
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		trusted[n.Addr(cyrus.LMTPPort)] = n.Addr(cyrus.TrustedLMTPPort)
	}
	accept := func() {
		addr, err := s.transport(u.Name)
		if err != nil {
			t.Error(err)
			return
		}
		if routes[addr]++; trusted[addr] != "" {
			addr = trusted[addr]
		}
		id := fmt.Sprint("queued.", len(ids))
		ids, queue = append(ids, id), append(queue, message{id, addr, time.Now().Add(queued)})
	}
	deliver := func(until time.Time) {
		for ; len(queue) > 0 && !queue[0].due.After(until); queue = queue[1:] {
			reply, err := pairDeliver(queue[0].addr, u.Name, queue[0].id)
			if reply.Code/100 == 4 {
				return // it stays in the queue
			}
			if reply.Code != 250 {
				t.Errorf("%s at %s: %v, %v", queue[0].id, queue[0].addr, reply, err)
			}
		}
	}
	for range 100 {
		accept()
	}
	began := time.Now()
	plan := s.startMove(t, u.Name)
	stopMTA := pairLoop(t, time.Second, func() { accept(); deliver(time.Now()) })

	s.awaitMove(t, plan, "is about to start", func(m move.Status) bool {
		time.Sleep(time.Second) // fewer queries in a long wait
		return m.Step != move.StepWaiting || time.Since(began) > settle-10*time.Second
	})
	load := u.Start(t, s.traffic())
	load.Await(t)
	s.finishMove(t, plan)
	took := time.Since(began)
	load.Await(t)
	stopMTA()
	accept()
	deliver(time.Now().Add(queued))

	load.Check(t, before, addresses(s.be2))
	s.wantCopies(t, s.be2, u.Name, "INBOX", 1, ids...)
	if took < settle || routes[s.be1.Addr(cyrus.LMTPPort)] < 100 || routes[s.be2.Addr(cyrus.LMTPPort)] == 0 {
		t.Error("the move did not wait, or the MTA was not sent to both backends")
	}
	t.Logf("moved after %v; %d queued messages arrived, by transport: %v", took.Round(time.Second), len(ids), routes)
}
