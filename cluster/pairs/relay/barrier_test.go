package relay

import (
	"io"
	"math/rand/v2"
	"testing"
	"time"
)

// modelCyrus is a backend with a sync log. Its messages are numbered from 1.
type modelCyrus struct {
	barriers           barrierLog
	log, running       logFile
	client, rightnow   barrierReader
	stored, replicated int

	renames int  // how often the mailbox has been renamed
	removed bool // the relay has yet to see the last rename in the map
	locked  bool // a rename has not been logged yet
}

type logFile struct {
	markers []string
	end     bool
	mail    int // the last message
	name    int // modelCyrus.renames when that was logged
}

// logMailbox ends a delivery or a rename.
func (c *modelCyrus) logMailbox() { c.log.mail, c.log.name, c.locked = c.stored, c.renames, false }

// runClient processes one log file. Its mail comes after the markers, as when a first upload has failed.
func (c *modelCyrus) runClient(fails bool) {
	if c.running.markers == nil && !c.running.end && c.running.mail == 0 {
		c.running, c.log = c.log, logFile{}
	}
	for _, name := range c.running.markers {
		c.barriers.begin(&c.client, name)
	}
	if fails {
		c.client = barrierReader{}
		return
	}

	if c.locked && c.running.mail > 0 {
		c.logMailbox()
	}
	if c.running.name == c.renames {
		c.replicated = max(c.replicated, c.running.mail)
	}
	if c.running.end {
		c.barriers.end(&c.client, c.removed)
		c.removed = c.removed && !c.client.rolling
	}
	c.running = logFile{}
}

// write logs a barrier, and calls meanwhile after each of its entries. After a timeout, imapd may send it at any later time.
func (c *modelCyrus) write(result error, meanwhile func()) (sendRightNow func()) {
	name := c.barriers.issue(time.Now())
	sendRightNow = func() {
		c.barriers.begin(&c.rightnow, name)
		c.barriers.end(&c.rightnow, false)
	}

	c.log.markers = append(c.log.markers, "barrier-other-999", name)
	meanwhile()
	c.log.end = true
	meanwhile()
	if result == nil {
		sendRightNow()
	}
	c.barriers.recordResult(result)
	return sendRightNow
}

func TestBarrierNeverPassesEarly(t *testing.T) {
	for seed := range uint64(1000) {
		r, c := rand.New(rand.NewPCG(seed, 0)), &modelCyrus{barriers: newBarrierLog()}
		covers, late := map[uint64]int{}, func() {}
		step := func() {
			switch r.IntN(5) {
			case 0:
				c.stored++
				c.logMailbox()
				covers[c.barriers.want()] = c.stored
			case 1:
				c.runClient(r.IntN(2) == 0)
			case 2:
				late()
			case 3:
				if c.renames < renameRounds && r.IntN(4) == 0 {
					c.renames, c.removed, c.locked = c.renames+1, true, true
				}
			}
			for n, message := range covers {
				if n <= c.barriers.passed && message > c.replicated {
					t.Fatalf("seed %d: barrier %d has passed without message %d", seed, n, message)
				}
			}
		}
		for range 20 {
			step()
			if r.IntN(5) == 0 {
				late = c.write(io.EOF, step)
			} else {
				c.write(nil, step)
			}
		}

		for range renameRounds + 2 { // a round is in progress, and the next one has the wanted barrier
			c.removed = true // as if a client kept deleting folders
			c.write(nil, func() {})
			c.runClient(false)
			c.runClient(false)
		}
		if c.barriers.passed < c.barriers.wanted {
			t.Fatalf("seed %d: without faults, barrier %d does not pass", seed, c.barriers.wanted)
		}
	}
}

func TestBarriersDoNotFillAStoppedLog(t *testing.T) {
	l, start := newBarrierLog(), time.Now()
	var last string
	for now := start; now.Sub(start) < 24*time.Hour; now = l.due() {
		last = l.issue(now)
		l.recordResult(nil)
		l.want()
	}
	if l.issued > 3000 {
		t.Errorf("%d barriers in a day", l.issued)
	}

	l.begin(new(barrierReader), last)
	if gap := l.due().Sub(l.issuedAt); gap != minBarrierGap {
		t.Errorf("when sync_client is back, the next barrier waits %v", gap)
	}
}
