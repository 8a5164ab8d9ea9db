package transport

import (
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"time"

	"murder/cluster/peer/outcome"
)

// Self is what this node says of itself at both ends of its links.
type Self struct {
	Node    string
	Wire    int           // highest version of the frames
	Silence time.Duration // without any sign of life a link is given up
	Beat    func() Beat   // asked each second
}

// Served is the serving end of a link: what another node asks is answered by the id of its request.
type Served struct{ *framed }

// Serve greets a member and hands on what it says until the link ends: heard gets its signs of life, request all else,
// one after the other.
func (p *Port) Serve(conn *tls.Conn, self Self, heard func(Beat), request func(*Served, Frame)) error {
	s := &Served{newFramed(conn, self.Silence)}
	defer s.writer.Wait()
	s.writer.Go(func() {
		s.beatLoop(self, hello{Node: self.Node, Wire: self.Wire, Epoch: p.Epoch.Load(), RecoveredAt: p.RecoveredAt, Instance: p.Instance})
	})
	err := s.readLoop(heard, request)
	s.end(err)
	return err
}

// Refuse tells a node why it is not welcome.
func (p *Port) Refuse(conn *tls.Conn, reason error) {
	conn.SetWriteDeadline(time.Now().Add(handshakeTimeout))
	conn.Write(AppendFrame(nil, frameRefused, 0, func(dst []byte) []byte {
		return append(binary.AppendUvarint(dst, p.Epoch.Load()), reason.Error()...)
	}))
}

func (s *Served) beatLoop(self Self, greeting hello) {
	data, _ := json.Marshal(greeting)
	s.Send(frameHello, 0, func(dst []byte) []byte { return append(dst, data...) })
	t := time.NewTicker(BeatInterval)
	defer t.Stop()
	for {
		s.Send(frameBeat, 0, self.Beat().append)
		select {
		case <-t.C:
		case <-s.Done:
			return
		}
	}
}

func (s *Served) readLoop(heard func(Beat), request func(*Served, Frame)) error {
	for {
		f, err := s.receive()
		if err != nil {
			return err
		}
		if f.Kind != framePosition {
			request(s, f)
			continue
		}
		b, err := decodeBeat(f.Payload)
		if err != nil {
			return err
		}
		heard(b)
	}
}

// Fail answers a request with an error.
func (s *Served) Fail(id uint64, err error) {
	class := outcome.ClassOf(err)
	s.Send(FrameFailed, id, func(dst []byte) []byte {
		return append(append(dst, class), err.Error()...)
	})
}
