package imap

import "time"

// Cyrus writes each response separately. Relaying the small responses to a long pipeline one by one costs a wakeup and four
// system calls each, so the pump pauses while many are outstanding, and relays what has accumulated in one packet. It pauses
// for half of the time that the backend is expected to need, so the last response is not delayed.
const (
	paceCommands = 8       // outstanding, at least
	paceBytes    = 2 << 10 // per response on average, at most: larger ones would fill the socket's buffer
	paceLeast    = time.Millisecond
	paceMost     = 8 * time.Millisecond
)

// pipeline is the progress of a connection since it last had no command outstanding.
type pipeline struct {
	began    time.Time
	bytesAt  int64 // the reader's total at that time
	answered int
}

// pause returns how long to let responses accumulate.
func (p pipeline) pause(outstanding int, total int64) time.Duration {
	if outstanding < paceCommands || p.answered == 0 || total-p.bytesAt > int64(p.answered)*paceBytes {
		return 0
	}
	each := time.Since(p.began) / time.Duration(p.answered)
	pause := min(each*time.Duration(outstanding)/2, paceMost)
	if pause < paceLeast || pause < each*paceCommands/2 { // it would gather too few to pay for its timer
		return 0
	}
	return pause
}

// pace is called by the pump between two responses, when it has relayed all that has arrived.
func (c *conn) pace() {
	var pause time.Duration
	c.mu.Lock()
	if c.in.Total != c.seen {
		pause = c.pipeline.pause(len(c.queue), c.in.Total)
	}
	c.mu.Unlock()
	time.Sleep(pause)
}
