package transport

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/peer/outcome"
)

// hello is what a server says first.
type hello struct {
	Node string `json:"node"`
	Wire int    `json:"wire"` // highest version of the frames that the server speaks, see frames.go
	// Epoch is how often the server's cluster has been recovered.
	Epoch uint64 `json:"epoch,omitempty"`
	// RecoveredAt is the last entry of before that is valid in this epoch, if the server has begun it.
	RecoveredAt uint64 `json:"recovered_at,omitempty"`
	// Instance is the server's Port.Instance; older releases send none.
	Instance string `json:"instance,omitempty"`
}

// Link is this node's connection to another: requests go out with an id, answers come back in any order.
type Link struct {
	*framed
	node string
	wire int // version that is spoken on this link

	Epoch, RecoveredAt uint64 // what the server said of itself
	Instance           string
	Coordinator        bool // by its certificate; only Probe sets it

	mu      sync.Mutex
	pending map[uint64]answer
	nextID  uint64
	broken  error

	Last atomic.Pointer[beatAt]
	wg   sync.WaitGroup
}

// answer gets what came back, or that the link has ended. It must not block.
type answer func(f Frame, ended bool)

type beatAt struct {
	Beat
	At time.Time
}

// openLink reads the greeting, which tells the peer's epoch even where it refuses, and starts to listen.
func openLink(conn *tls.Conn, node string, self Self) (l *Link, epoch uint64, err error) {
	l = &Link{framed: newFramed(conn, self.Silence), node: node, pending: make(map[uint64]answer)}
	conn.SetReadDeadline(time.Now().Add(handshakeTimeout))
	f, err := ReadFrame(l.in)
	switch {
	case err != nil:
		err = fmt.Errorf("greeting of node %s: %w", node, err)
	case f.Kind == frameRefused:
		d := Decoder{Buf: f.Payload}
		epoch = d.Uvarint()
		err = outcome.Refuse("node %s refuses this node: %s", node, d.Buf)
	case f.Kind != frameHello:
		err = fmt.Errorf("greeting of node %s: %w", node, ErrShort)
	default:
		var h hello
		if err = json.Unmarshal(f.Payload, &h); err == nil {
			l.node, l.wire, epoch = h.Node, min(self.Wire, h.Wire), h.Epoch
			l.Epoch, l.RecoveredAt, l.Instance = h.Epoch, h.RecoveredAt, h.Instance
			if l.wire < minWire {
				err = outcome.Unsupported("node %s uses cluster protocol version %d, and this node supports %d to %d: upgrade one release at a time", h.Node, h.Wire, minWire, self.Wire)
			}
		}
	}
	if err != nil {
		l.framed.end(err)
		l.writer.Wait()
		return nil, epoch, err
	}
	l.wg.Go(l.readLoop)
	if self.Beat != nil {
		l.wg.Go(func() { l.positionLoop(self.Beat) })
	}
	return l, epoch, nil
}

// Version is that of the frames which both ends speak.
func (l *Link) Version() int { return l.wire }

func (l *Link) readLoop() {
	for {
		f, err := l.receive()
		if err != nil {
			l.fail(err)
			return
		}
		if f.Kind == frameBeat {
			b, err := decodeBeat(f.Payload)
			if err != nil {
				l.fail(err)
				return
			}
			l.Last.Store(&beatAt{b, time.Now()})
			continue
		}
		l.mu.Lock()
		take := l.pending[f.ID]
		delete(l.pending, f.ID)
		l.mu.Unlock()
		if take != nil {
			take(f, false)
		}
	}
}

func (l *Link) positionLoop(position func() Beat) {
	t := time.NewTicker(BeatInterval)
	defer t.Stop()
	for {
		l.Send(framePosition, 0, position().append)
		select {
		case <-t.C:
		case <-l.Done:
			return
		}
	}
}

// fail ends the link; requests that wait learn that their outcome is unknown.
func (l *Link) fail(err error) {
	l.framed.end(err)
	l.mu.Lock()
	if l.broken != nil {
		l.mu.Unlock()
		return
	}
	l.broken = err
	pending := l.pending
	l.pending = nil
	l.mu.Unlock()
	for _, take := range pending {
		take(Frame{}, true)
	}
}

func (l *Link) close() {
	l.fail(errors.New("link closed"))
	l.wg.Wait()
	l.writer.Wait()
}

func (l *Link) Alive() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.broken == nil
}

// fewPending is how many requests without an answer, and how many octets of each, surely fit into the kernel's buffers:
// writing them does not wait for a peer that has stopped.
const (
	fewPending = 8
	fewOctets  = 1 << 10
)

// Request sends a request, and has the answer taken by another goroutine, which must not be kept waiting. An error means
// that it was not sent, and that nobody will call.
func (l *Link) Request(kind byte, body func([]byte) []byte, take func(f Frame, ended bool)) (id uint64, err error) {
	if since := frameSince[kind]; since > l.wire {
		return 0, outcome.Unsupported("node %s uses cluster protocol version %d, but this request needs %d: upgrade it first", l.node, l.wire, since)
	}
	var payload []byte
	if body != nil {
		payload = body(nil)
	}
	l.mu.Lock()
	if l.broken != nil {
		l.mu.Unlock()
		return 0, outcome.NotProposed("link to node %s: %v", l.node, l.broken)
	}
	l.nextID++
	id = l.nextID
	send := l.Send
	if len(l.pending) < fewPending && len(payload) <= fewOctets {
		send = l.SendNow
	}
	l.pending[id] = take
	l.mu.Unlock()
	if err := send(kind, id, func(dst []byte) []byte { return append(dst, payload...) }); err != nil && l.forget(id) {
		return 0, outcome.NotProposed("link to node %s: %v", l.node, err)
	}
	return id, nil
}

// RoundTrip sends a request and waits for its answer. A failure carries its class.
func (l *Link) RoundTrip(ctx context.Context, kind byte, body func([]byte) []byte) (Frame, error) {
	c := make(chan Frame, 1)
	id, err := l.Request(kind, body, func(f Frame, ended bool) {
		if ended {
			close(c)
			return
		}
		c <- f
	})
	if err != nil {
		return Frame{}, err
	}
	select {
	case f, ok := <-c:
		switch {
		case !ok:
			return Frame{}, outcome.Unknown("link to node %s was lost: %v", l.node, l.broken)
		case f.Kind == FrameFailed:
			d := Decoder{Buf: f.Payload}
			class := d.Byte()
			return Frame{}, &outcome.Failure{Class: class, Text: string(d.Buf)}
		}
		return f, nil
	case <-ctx.Done():
		l.forget(id)
		return Frame{}, outcome.Unknown("waiting for node %s: %v", l.node, ctx.Err())
	}
}

// forget reports whether a request was still without an answer.
func (l *Link) forget(id uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, open := l.pending[id]
	delete(l.pending, id)
	return open
}

// Call asks another node something in JSON.
func (l *Link) Call(ctx context.Context, method string, in, out any) error {
	data, err := json.Marshal(in)
	if err != nil {
		return err
	}
	f, err := l.RoundTrip(ctx, FrameCall, func(dst []byte) []byte {
		return append(AppendString(dst, method), data...)
	})
	if err != nil {
		return err
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(f.Payload, out); err != nil {
		return fmt.Errorf("response of node %s to %s: %w", l.node, method, err)
	}
	return nil
}
