package obs

import (
	"bytes"
	"io"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	maxQueued  = 1 << 20                // bytes
	maxWait    = 100 * time.Millisecond // of all callers of Write, per second
	flushLimit = 2 * time.Second
)

// LogWriter keeps a slow, stalled or lost log reader from blocking the process. While the reader keeps up, Write returns
// only when the line is written, so that even a crash loses nothing. Otherwise lines are queued, and then dropped.
type LogWriter struct {
	// Dropped counts the lines that did not fit into the queue or could not be written.
	Dropped prometheus.Counter
	out     io.Writer

	mu     sync.Mutex
	queue  [][]byte
	queued int           // bytes
	idle   chan struct{} // closed when all is written; nil while it is
	second time.Time     // when waited was last reset
	waited time.Duration
}

// NewLogWriter returns a writer that passes each line to out in one write.
func NewLogWriter(out io.Writer) *LogWriter {
	return &LogWriter{out: out, Dropped: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "murder_log_dropped_lines_total", Help: "Log lines that were lost because standard error was blocked or not writable.",
	})}
}

// Write takes one line, and never fails.
func (w *LogWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.queued >= maxQueued {
		w.Dropped.Inc()
		return len(line), nil
	}
	w.queue, w.queued = append(w.queue, bytes.Clone(line)), w.queued+len(line)
	if w.idle != nil { // the reader is behind
		return len(line), nil
	}
	w.idle = make(chan struct{})
	go w.drain()

	began := time.Now()
	if began.Sub(w.second) >= time.Second {
		w.second, w.waited = began, 0
	}
	w.awaitIdle(maxWait - w.waited)
	w.waited += time.Since(began)
	return len(line), nil
}

// Flush waits for a short time until the queued lines are written. Call it before the process exits.
func (w *LogWriter) Flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.awaitIdle(flushLimit)
}

// awaitIdle releases w.mu while it waits.
func (w *LogWriter) awaitIdle(limit time.Duration) {
	idle := w.idle
	if idle == nil || limit <= 0 {
		return
	}
	w.mu.Unlock()
	defer w.mu.Lock()
	select {
	case <-idle:
	case <-time.After(limit):
	}
}

func (w *LogWriter) drain() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.queue) > 0 {
		line := w.queue[0]
		w.queue[0], w.queue, w.queued = nil, w.queue[1:], w.queued-len(line)
		w.mu.Unlock()
		if _, err := w.out.Write(line); err != nil {
			w.Dropped.Inc()
		}
		w.mu.Lock()
	}
	close(w.idle)
	w.queue, w.idle = nil, nil
}
